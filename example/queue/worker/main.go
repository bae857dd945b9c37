// Worker claims jobs from example/queue and simulates processing them.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/queue/queue"
)

func main() {
	nodes := flag.String("nodes", "127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003", "client `addresses` of the nodes")
	jobTime := flag.Duration("takes", time.Second, "how long a job takes")
	flag.Parse()
	c, err := client.Open(client.Options{Addresses: strings.Split(*nodes, ",")})
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(queue.Work(context.Background(), c, func(ctx context.Context, job queue.Job) error {
		fmt.Printf("job %d, token %d: %s\n", job.Key, job.Token, job.Value)
		select {
		case <-time.After(*jobTime): // your work goes here
			return nil
		case <-ctx.Done(): // the job may have been reassigned
			return context.Cause(ctx)
		}
	}))
}
