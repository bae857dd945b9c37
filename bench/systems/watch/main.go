// Follow measures followed reads on three node processes. docs/benchmarks.md describes the method.
//
// The program also runs as the nodes and as the saturating writer, so that these do not share a Go runtime with the subscribers.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"io"
	"os"
	"slices"
	"time"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/server"
)

var (
	answers = flag.Int("keys", 1, "number of distinct keys that are watched")
	writer  = flag.Bool("writer", false, "saturate the cluster with writes to unwatched keys")
	writeTo = flag.String("write-to", "", "be the saturating writer of the node with this `address`")
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "-config" {
		server.Main(server.Typed(func() *state { return new(state) }, change, bump, get))
		return
	}
	trial.Program(func(ctx context.Context, t *trial.Task, out io.Writer) error {
		emit := json.NewEncoder(out).Encode
		if *writeTo != "" {
			return saturate(ctx, t, emit)
		}
		return measureSubscribers(ctx, t, emit)
	})
}

// summarize sorts the times, and returns their percentiles.
func summarize(times []time.Duration) load.Latencies {
	if len(times) == 0 {
		return load.Latencies{}
	}
	slices.Sort(times)
	at := func(thousandths int64) float64 {
		return load.Milliseconds(times[(int64(len(times))*thousandths-1)/1000])
	}
	return load.Latencies{Count: uint64(len(times)), P50: at(500), P90: at(900), P99: at(990), P999: at(999), Longest: at(1000)}
}

// sleep returns early, with the cause, if ctx ends.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}
