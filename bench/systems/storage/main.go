// Storage measures one node with a large state, which is on disk and exceeds the memory limit, or in memory. With the argument "serve",
// it runs as that node.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/server"
)

// These are the tables of the cluster file.
const (
	defaultRate   = "[state]\nstorage = \"disk\"\n[limits]\nmemory = \"512MiB\"\n"
	unlimitedRate = defaultRate + "[snapshot]\nrate = \"0B\"\n"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		os.Args = slices.Delete(os.Args, 1, 2)
		server.Main(server.Typed(func() *store { return new(store) }, put, thin, get))
		return
	}
	trial.MainFunc(run)
}

type benchmark struct {
	group     *servers.Group
	directory string
	profiles  string // see trial.Task
	node      servers.Node
	client    *client.Client
	row       trial.Row // writes to all keys
	outcome   trial.Outcome
	samplers  []func() float64 // one for each start of the node
}

func run(ctx context.Context, task *trial.Task, out io.Writer) (err error) {
	b := &benchmark{group: servers.New(task.Directory), directory: task.Directory, profiles: task.Profiles, row: task.Rows[0]}
	defer func() { err = errors.Join(err, b.group.Close()) }()
	b.row.WarmUp, b.row.Duration, b.outcome.Row = task.WarmUp, task.Duration, b.row.Name
	self, err := os.Executable()
	if err != nil {
		return err
	}

	phases, tables := b.serve, unlimitedRate
	switch {
	case *joins:
		phases, b.outcome.Result = b.resize, new(load.Result)
	case *snapshotBytes > 0:
		phases, tables = b.writeAcrossSnapshots, fmt.Sprintf("[snapshot]\nbytes = \"%dB\"\n", *snapshotBytes)
	}

	nodes, err := b.group.StartNodes(ctx, self, 1, false, tables, "serve")
	if err != nil {
		return err
	}
	b.node, b.samplers = nodes[0], append(b.samplers, machine.SampleMemory(b.group.Processes()[0]))
	if b.client, err = client.Open(client.Options{Addresses: []string{b.node.Client}, Timeout: time.Minute}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.client.Close()) }()
	if err := phases(ctx, self); err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(b.outcome)
}

// serve runs the phases of the storage study.
func (b *benchmark) serve(ctx context.Context, binary string) error {
	for _, phase := range []func() error{
		func() error { return b.fill(ctx) },
		func() error { return b.throughput(ctx, "random reads per second, cached", 100) },
		func() error { return b.throughput(ctx, "random writes per second, cached", 0) },
		func() error { return b.joinWithMemory(ctx, binary) },
		func() error { return b.restart(ctx, "ready after kill -9, cached, in s", false) },
		func() error { return b.restart(ctx, "ready after kill -9, uncached, in s", true) },
		func() error { return b.writeLatency(ctx) },
		func() error { return b.throughput(ctx, "random writes per second, uncached", 0) },
	} {
		if err := phase(); err != nil {
			return err
		}
	}
	var peak float64
	for _, stop := range b.samplers {
		peak = max(peak, stop())
	}
	b.outcome.Record("peak memory in all phases, in MiB", peak)
	return nil
}

// fill writes the keys in ascending order, which is the fastest for a B-tree.
func (b *benchmark) fill(ctx context.Context) error {
	const batch = 4000
	start, value := time.Now(), strings.Repeat("v", b.row.ValueBytes)
	for key := 0; key < b.row.Keys; key += batch {
		if _, err := put.Call(ctx, b.client, putArgs{key, min(batch, b.row.Keys-key), value}); err != nil {
			return err
		}
	}
	b.outcome.Record("time to fill, in s", time.Since(start).Seconds())
	return nil
}

func (b *benchmark) throughput(ctx context.Context, name string, readsPercent int) (err error) {
	row := b.row
	row.Reads = readsPercent
	b.outcome.Result, err = row.Run(ctx, b.dial)
	b.outcome.Record(name, b.outcome.PerSecond)
	return err
}

// writeLatency writes to a few cached keys, first alone and then while other clients read from the entire state.
func (b *benchmark) writeLatency(ctx context.Context) error {
	writers := b.row
	writers.Keys = min(writers.Keys, 10_000)
	if err := load.Fill(ctx, writers.Plan, b.dial); err != nil {
		return err
	}
	alone, err := writers.Run(ctx, b.dial)
	if err != nil {
		return err
	}
	var readers sync.WaitGroup
	var readErr error
	readers.Go(func() { readErr = b.throughput(ctx, "random reads per second, uncached, during writes", 100) })
	contended, err := writers.Run(ctx, b.dial)
	readers.Wait()
	b.outcome.Record("write p99 during those reads, in ms", contended.Writes.P99)
	b.outcome.Record("write p99 without readers, in ms", alone.Writes.P99)
	return errors.Join(err, readErr)
}
