// The tutorial shows this file, and TestTutorial builds it in the module of connect new queue.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/connectraft/connect/client"

	"queue/queue"
)

func main() {
	c, err := client.Open(client.Options{Addresses: []string{"127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	length, err := queue.Push.Call(context.Background(), c, queue.PushArgs{Job: "fold"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(length)
}
