// Shards measures how write throughput scales from three to six nodes, with an equal CPU quota per node.
// docs/benchmarks.md describes the method. It requires Linux.
//
// The binary re-executes itself to run the nodes.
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

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

var (
	nodes  = flag.Int("nodes", 3, "number of nodes")
	shards = flag.Int("shards", 24, "number of shards; 0 for an unsharded cluster")
)

const (
	// callers is the number of concurrent writes.
	callers = 2048
	// quota is the CPU limit of each node, in cores.
	quota = 0.1
	// saturation is the fraction of its quota that the busiest node must use. Below that, CPU is not the bottleneck.
	saturation = 0.9
)

type state struct {
	Values statemachine.Map[int, string]
}

type setArgs struct {
	Key   int
	Value string
}

var set = statemachine.Write("set", func(s *state, _ statemachine.Meta, a setArgs) (struct{}, error) {
	s.Values.Set(a.Key, a.Value)
	return struct{}{}, nil
}).Key("Key")

func main() {
	if len(os.Args) > 1 && os.Args[1] == "-config" {
		server.Main(server.Typed(func() *state { return new(state) }, set))
		return
	}
	trial.MainFunc(run)
}

func run(ctx context.Context, t *trial.Task, out io.Writer) error {
	return withCluster(ctx, t.Directory, func(c *cluster) error {
		if err := c.limitCPU(); err != nil {
			return fmt.Errorf("set the CPU quota: %w", err)
		}
		rate, cores, err := c.measureWrites(ctx, t.Duration)
		if err != nil {
			return err
		}
		if rate == 0 {
			return errors.New("no write completed; use a longer -duration")
		}
		if slices.Max(cores) < quota*saturation {
			return errors.New("no node used its CPU quota")
		}
		return json.NewEncoder(out).Encode(trial.Outcome{Row: t.Rows[0].Name, Result: &load.Result{PerSecond: rate}})
	})
}
