package load

import (
	"context"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// Second holds the statistics for one second of a run.
type Second struct {
	Elapsed   time.Duration // time since the end of the warm-up; not positive during it
	PerSecond float64
	P50, P99  time.Duration
	Failed    uint64
}

// measure waits until the run is over or ctx is canceled, and calls onSecond every second.
func (g *Generator) measure(ctx context.Context, onSecond func(Second)) *measurement {
	if !g.reportPhase(ctx, g.schedule.start, g.plan.WarmUp, -g.plan.WarmUp, onSecond) {
		return g.measurement()
	}
	m := g.measurement()
	start := time.Now()
	g.reportPhase(ctx, start, g.plan.Duration, 0, onSecond)
	end := time.Now()
	m.elapsed = end.Sub(start)
	m.succeeded = g.reads.distribution().since(m.reads).count() + g.writes.distribution().since(m.writes).count()
	m.rejected = g.rejections.distribution().since(m.rejections).count()
	m.missed = g.schedule.missed(end)
	return m
}

// measurement starts a measurement at the current counts.
func (g *Generator) measurement() *measurement {
	return &measurement{reads: g.reads.distribution(), writes: g.writes.distribution(), failed: g.failed.distribution(),
		rejections: g.rejections.distribution()}
}

// reportPhase calls onSecond every second during one phase of the run, and returns false if ctx is canceled first. offset is the
// value of Second.Elapsed at the start of the phase.
func (g *Generator) reportPhase(ctx context.Context, start time.Time, length, offset time.Duration, onSecond func(Second)) bool {
	before, failed, last := g.all(), g.failures.count(), start
	for mark := time.Second; mark <= length; mark += time.Second {
		if !async.Sleep(ctx, mark-time.Since(start)) {
			return false
		}
		now, all, failures := time.Now(), g.all(), g.failures.count()
		delta := all.since(before)
		onSecond(Second{Elapsed: offset + mark, PerSecond: float64(delta.count()) / now.Sub(last).Seconds(),
			P50: delta.quantile(0.5), P99: delta.quantile(0.99), Failed: failures - failed})
		before, failed, last = all, failures, now
	}
	return async.Sleep(ctx, length-time.Since(start))
}

// all returns the combined distribution of reads and writes.
func (g *Generator) all() *distribution { return g.reads.distribution().plus(g.writes.distribution()) }
