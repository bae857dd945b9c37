// Waiters measures the cost of passing a job to one of many waiting workers. With the argument
// "serve" it runs as a node of Connect.
//
// A row has Keys workers, which are spread over three nodes. Each of its Clients pushes a job, and
// waits until a worker has taken it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/server"
)

var arguments = flag.String("arguments", "equal", "what differs between the waiters: equal, workers or queues")

func main() {
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		os.Args = slices.Delete(os.Args, 1, 2)
		server.Main(server.Typed(func() *state { return new(state) }, push, take))
		return
	}
	trial.MainFunc(run)
}

// argsOf returns the arguments of a worker.
func argsOf(worker int) takeArgs {
	switch name := strconv.Itoa(worker); *arguments {
	case "workers":
		return takeArgs{"jobs", name}
	case "queues":
		return takeArgs{Queue: name}
	}
	return takeArgs{Queue: "jobs"}
}

func run(ctx context.Context, t *trial.Task, out io.Writer) (err error) {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	group := servers.New(t.Directory)
	defer func() { err = errors.Join(err, group.Close()) }()
	nodes, err := group.StartNodes(ctx, self, 3, false, "", "serve")
	if err != nil {
		return err
	}

	c := &cluster{nodes: nodes, leaderProcess: group.Processes()[nodes[0].ID-1]}
	for _, n := range nodes {
		opened, err := client.Open(client.Options{Addresses: []string{n.Client}})
		if err != nil {
			return err
		}
		defer opened.Close()
		c.clients = append(c.clients, opened)
	}

	for _, row := range t.Rows {
		row.WarmUp, row.Duration = t.WarmUp, t.Duration
		outcome, err := c.measure(ctx, row, t.Profiles)
		if err != nil {
			return err
		}
		if err := json.NewEncoder(out).Encode(outcome); err != nil {
			return err
		}
	}
	return nil
}

// cluster has a client for each node. The leader comes first.
type cluster struct {
	nodes         []servers.Node
	clients       []*client.Client
	leaderProcess int
}

func (c *cluster) measure(ctx context.Context, row trial.Row, profiles string) (trial.Outcome, error) {
	delivered := make([]chan struct{}, row.Clients)
	for i := range delivered {
		delivered[i] = make(chan struct{}, 1)
	}

	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	for i := range row.Keys {
		workers.Go(func() { fail(work(ctx, c.clients[i%len(c.clients)], argsOf(i), delivered)) })
	}
	if err := c.awaitWaiters(ctx, row.Keys); err != nil {
		return trial.Outcome{}, err
	}

	dial := func(_ context.Context, producer int) (load.Conn, error) {
		return &trial.Caller{Do: func(context.Context, load.Request) error {
			// The end of the load must not leave a job behind, so this uses the workers' context.
			if _, err := push.Call(ctx, c.clients[0], pushArgs{argsOf(rand.N(row.Keys)).Queue, producer}); err != nil {
				return err
			}
			select {
			case <-delivered[producer]:
			case <-ctx.Done():
			}
			return context.Cause(ctx)
		}}, nil
	}
	outcome, err := row.Measure(ctx, dial, []int{c.leaderProcess})
	if err != nil {
		return outcome, errors.Join(context.Cause(ctx), err)
	}

	outcome.Record(trial.PerSecond, outcome.PerSecond)
	outcome.Record(trial.MedianDelay, outcome.Writes.P50)
	outcome.Record("leader's CPU time per job, in µs", outcome.CPUMicroseconds)
	return outcome, row.Profile(ctx, dial, profiles, map[string]trial.Profiler{"leader": c.nodes[0].Profile})
}

// work takes jobs, and signals their producers.
func work(ctx context.Context, c *client.Client, args takeArgs, delivered []chan struct{}) error {
	for {
		job, err := take.Await(ctx, c, args)
		if err != nil {
			return err
		}
		delivered[job.Producer] <- struct{}{}
	}
}

// awaitWaiters waits until the leader has exactly this many waiters, including those of its peers.
func (c *cluster) awaitWaiters(ctx context.Context, count int) error {
	metric := regexp.MustCompile(fmt.Sprintf(`(?m)^connect_subscribers(\{.*\})? %d$`, count))
	return trial.Await(ctx, fmt.Sprintf("want %d waiters", count), func(ctx context.Context) error {
		body, err := c.nodes[0].AdminClient().Get(ctx, "/metrics")
		if err == nil && !metric.Match(body) {
			err = errors.New("the leader has another number")
		}
		return err
	})
}
