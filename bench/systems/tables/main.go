// Tables measures atomic writes, a table with three indexes against go-memdb, and the backfill of an index. It prints Markdown.
//
//	go run ./systems/tables
//
// With the argument "serve", it runs as a node.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"time"
)

var (
	rowCount   = flag.Uint64("rows", 1_000_000, "rows of the backfill; the comparison with go-memdb uses a fifth")
	pairs      = flag.Int("pairs", 15, "pairs of runs for atomic writes; the comparison with go-memdb uses a fifth")
	onlySubmit = flag.Bool("submit", false, "measure only the scan in the submit command of example/fleet")
	duration   = flag.Duration("duration", time.Second, "length of one run")
)

func main() {
	if len(os.Args) > 3 && os.Args[1] == "serve" {
		mode, marker := os.Args[2], os.Args[3]
		os.Args = slices.Delete(os.Args, 1, 4)
		serve(mode, marker)
		return
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	fmt.Println("| case | result |\n|---|---|")
	err := compareSubmit()
	if !*onlySubmit {
		err = errors.Join(err, compareAtomic(ctx), compareMemDB(), measureBackfills(ctx))
	}
	if err != nil {
		log.Fatal(err)
	}
}

// quantile sorts values, and returns the one at the given fraction.
func quantile(values []float64, fraction float64) float64 {
	slices.Sort(values)
	return values[int(fraction*float64(len(values)-1))]
}
