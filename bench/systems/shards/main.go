// Shards measures how write throughput and storage scale from three to six nodes, with an equal CPU quota per node.
// docs/benchmarks.md describes the method. It requires Linux.
//
// The program also runs as the nodes.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"time"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

var (
	nodes     = flag.Int("nodes", 0, "measure only a cluster of this size, for the task that the bench program passes")
	directory = flag.String("dir", os.TempDir(), "an absolute path on the disk that is measured")
	shards    = flag.Int("shards", 24, "number of shards")
	callers   = flag.Int("callers", 2048, "number of concurrent writes")
	quota     = flag.Float64("quota", 0.1, "CPU quota of each node, in cores")
	rounds    = flag.Int("rounds", 5, "number of throughput runs of each setup")
	duration  = flag.Duration("duration", 8*time.Second, "measured time of a run, after a warm-up of half that time")
	values    = flag.Int("values", 400_000, "number of 1 KiB values for the storage measurement; 0 skips it")
)

// saturation is the share of its quota that the busiest node must use. In other runs, something else limits the throughput.
const saturation = 0.9

// smallSegments shrinks the WAL. By default each node preallocates about 256 MiB of WAL, however little it stores.
const smallSegments = "[log]\nsegment = \"4MiB\"\n"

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

// setup describes a cluster. shards is 0 for an unsharded one.
type setup struct{ nodes, shards int }

func (s setup) String() string { return fmt.Sprintf("%d nodes, %2d shards", s.nodes, s.shards) }

func main() {
	if len(os.Args) > 1 && os.Args[1] == "-config" {
		server.Main(server.Typed(func() *state { return new(state) }, set))
		return
	}
	flag.Parse()
	if *nodes > 0 {
		trial.Program(runTask)
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	setups := [3]setup{{3, 0}, {3, *shards}, {6, *shards}}
	if err := compareThroughput(ctx, setups); err != nil {
		log.Fatal(err)
	}
	for i := 0; i < len(setups) && *values > 0; i++ {
		if err := setups[i].run(ctx, smallSegments, (*cluster).printStorage); err != nil {
			log.Fatal(err)
		}
	}
}

// compareThroughput alternates between the setups, and prints the medians of the saturated runs.
func compareThroughput(ctx context.Context, setups [3]setup) error {
	rates := map[setup][]float64{}
	measure := func(c *cluster, ctx context.Context) error {
		limitErr := c.limitCPU()
		rate, cores, err := c.measureWrites(ctx)
		if err != nil {
			return err
		}
		fmt.Printf("%v: %6.0f writes/s, %5.1f µs per write on the busiest node, cores per node %.3f\n", c.setup, rate,
			slices.Max(cores)/rate*1e6, cores)
		switch {
		case limitErr != nil:
			fmt.Printf("  not counted: cgroups are unavailable, so compare the CPU times (%v)\n", limitErr)
		case slices.Max(cores) < *quota*saturation:
			fmt.Println("  not counted: no node used its quota")
		default:
			rates[c.setup] = append(rates[c.setup], rate)
		}
		return nil
	}
	for i := range *rounds * len(setups) {
		if err := setups[i%len(setups)].run(ctx, "", measure); err != nil {
			return err
		}
	}
	if len(rates) < len(setups) {
		return nil
	}
	var medians [3]float64
	for i, s := range setups {
		slices.Sort(rates[s])
		medians[i] = rates[s][len(rates[s])/2]
		fmt.Printf("%v: %6.0f writes/s, median of %d\n", s, medians[i], len(rates[s]))
	}
	fmt.Printf("six nodes against the better three-node setup: %.2f\n", medians[2]/max(medians[0], medians[1]))
	return nil
}
