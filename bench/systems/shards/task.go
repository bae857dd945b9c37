package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// runTask measures the throughput of one setup for the bench program.
func runTask(ctx context.Context, t *trial.Task, out io.Writer) error {
	*duration, *directory = t.Duration, t.Directory
	// With default segments, a new node would spend its quota on preallocating the WAL.
	return setup{*nodes, *shards}.run(ctx, smallSegments, func(c *cluster, ctx context.Context) error {
		if err := c.limitCPU(); err != nil {
			return fmt.Errorf("set the CPU quota: %w", err)
		}
		rate, cores, err := c.measureWrites(ctx)
		if err != nil {
			return err
		}
		if rate == 0 {
			return errors.New("no write completed; use a longer -duration")
		}
		if slices.Max(cores) < *quota*saturation {
			return errors.New("no node used its CPU quota")
		}
		return json.NewEncoder(out).Encode(trial.Outcome{Row: t.Rows[0].Name, Result: &load.Result{PerSecond: rate}})
	})
}
