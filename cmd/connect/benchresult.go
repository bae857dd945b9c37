package main

import (
	"fmt"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/operate/overview"
)

// printSecond prints one second's statistics to stderr.
func (c *cluster) printSecond(s load.Second) {
	at, failed := fmt.Sprintf("%5.0f s", s.Elapsed.Seconds()), ""
	if s.Elapsed <= 0 {
		at = "warm-up"
	}
	if s.Failed > 0 {
		failed = fmt.Sprintf("  %d failed", s.Failed)
	}
	_, _ = fmt.Fprintf(c.ErrOrStderr(), "%s  %7.0f/s  p50 %.2f ms  p99 %.2f ms%s\n", at, s.PerSecond,
		load.Milliseconds(s.P50), load.Milliseconds(s.P99), failed)
}

func (c *cluster) printLoad(b *benchmark, r *load.Result) error {
	if c.JSON {
		return c.PrintJSON(struct {
			*benchmark
			*load.Result
		}{b, r})
	}
	t := cli.NewTable(c.OutOrStdout())
	t.Line("", "ANSWERED", "P50", "P90", "P99", "P99.9", "LONGEST")
	for _, row := range []struct {
		name string
		load.Latencies
	}{{"reads", r.Reads}, {"writes", r.Writes}} {
		if row.Count > 0 {
			t.Line(row.name, row.Count, millis(row.P50), millis(row.P90), millis(row.P99), millis(row.P999), millis(row.Longest))
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	c.Printf("%.0f requests per second for %.1f s\n", r.PerSecond, r.Seconds)
	if r.Missed > 0 {
		c.Printf("%d scheduled requests were never sent: the cluster or this machine cannot sustain --rate, or --clients is too small\n", r.Missed)
	}
	for _, f := range r.Failures {
		c.Printf("%d failed: %s (%.200s)\n", f.Count, overview.Line(f.Kind), overview.Line(f.First))
	}
	if r.Failed.Count > 0 {
		c.Printf("the table excludes failed requests; their median latency was %s, maximum %s\n", millis(r.Failed.P50),
			millis(r.Failed.Longest))
	}
	return nil
}

func millis(ms float64) string { return fmt.Sprintf("%.2f ms", ms) }
