// Watch measures the latency and cost of watches on a three-node cluster. docs/benchmarks.md describes the method.
//
// The binary re-executes itself for the nodes and the background writer, so that they do not share a Go runtime with the
// watchers.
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
	watchedKeys = flag.Int("keys", 1, "number of distinct keys that are watched")
	hasWriter   = flag.Bool("writer", false, "saturate the cluster with writes to unwatched keys")
	writeTo     = flag.String("write-to", "", "run as the background writer, against the node at this `address`")
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "-config" {
		server.Main(server.Typed(func() *state { return new(state) }, change, bump, get))
		return
	}
	trial.MainFunc(func(ctx context.Context, t *trial.Task, out io.Writer) error {
		emit := json.NewEncoder(out).Encode
		if *writeTo != "" {
			return saturate(ctx, t, emit)
		}
		return measureWatchers(ctx, t, emit)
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

// sleep waits for d. If ctx is canceled first, it returns the cause.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}
