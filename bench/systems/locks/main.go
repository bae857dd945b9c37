// Locks measures how fast clients hand one lock to each other, in example/lock or with etcd's
// concurrency.Mutex. With the argument "serve" it runs as a node of Connect.
//
// Each client has its own connection to the leader, and releases the lock as soon as it holds it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/lock/lock"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/server"
)

var systemName = flag.String("system", "connect", "connect or etcd")

func main() {
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		os.Args = slices.Delete(os.Args, 1, 2)
		server.Main(server.Typed(lock.New, lock.Lease, lock.Acquire, lock.Holder))
		return
	}
	trial.MainFunc(run)
}

// locker is one client. acquire waits for the lock.
type locker struct {
	io.Closer
	acquire func(context.Context) (release func() error, err error)
}

// A starter starts three servers, and returns a function that connects to their leader.
type starter func(context.Context, *servers.Group) (dial func() (locker, error), err error)

func run(ctx context.Context, t *trial.Task, out io.Writer) (err error) {
	start := map[string]starter{"connect": startConnect, "etcd": startEtcd}[*systemName]
	if start == nil {
		return fmt.Errorf("-system %s: want connect or etcd", *systemName)
	}
	group := servers.New(t.Directory)
	defer func() { err = errors.Join(err, group.Close()) }()
	dial, err := start(ctx, group)
	if err != nil {
		return err
	}

	for _, row := range t.Rows {
		if err := trial.Settle(ctx, group.Processes()); err != nil {
			return err
		}
		row.WarmUp, row.Duration = t.WarmUp, t.Duration
		outcome, err := measure(ctx, row, dial, group.Processes())
		if err != nil {
			return err
		}
		if err := json.NewEncoder(out).Encode(outcome); err != nil {
			return err
		}
	}
	return nil
}

func measure(ctx context.Context, row trial.Row, dial func() (locker, error), processes []int) (trial.Outcome, error) {
	var callers []load.Conn
	for range row.Clients {
		l, err := dial()
		if err != nil {
			return trial.Outcome{}, err
		}
		defer l.Close()

		callers = append(callers, &trial.Caller{Do: func(ctx context.Context, _ load.Request) error {
			release, err := l.acquire(ctx)
			if err != nil {
				return err
			}
			return release()
		}})
	}

	outcome, err := row.Measure(ctx, func(_ context.Context, i int) (load.Conn, error) { return callers[i], nil }, processes)
	outcome.Record(trial.PerSecond, outcome.PerSecond)
	outcome.Record(trial.CPUPerRequest, outcome.CPUMicroseconds)
	return outcome, err
}

func startConnect(ctx context.Context, group *servers.Group) (func() (locker, error), error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	nodes, err := group.StartNodes(ctx, self, 3, false, "", "serve")
	if err != nil {
		return nil, err
	}

	return func() (locker, error) {
		c, err := client.Open(client.Options{Addresses: []string{nodes[0].Client}})
		return locker{c, func(ctx context.Context) (func() error, error) {
			_, _, release, err := lock.Lease.Hold(ctx, c, lock.Acquire, lock.AcquireArgs{Name: "door", Owner: "bench"})
			return release, err
		}}, err
	}, nil
}
