package load

import (
	"context"
	"time"
)

// Second holds the statistics for one second of a run.
type Second struct {
	Elapsed   time.Duration // time since the end of the warm-up; not positive during it
	PerSecond float64
	P50, P99  time.Duration
	Failed    uint64
}

// measure waits until the run is over or ctx is canceled, and calls onSecond every second.
func (r *run) measure(ctx context.Context, onSecond func(Second)) *measurement {
	if !r.reportPhase(ctx, r.schedule.start, r.plan.WarmUp, -r.plan.WarmUp, onSecond) {
		return r.measurement()
	}
	m := r.measurement()
	start := time.Now()
	r.reportPhase(ctx, start, r.plan.Duration, 0, onSecond)
	end := time.Now()
	m.elapsed = end.Sub(start)
	m.succeeded = r.reads.distribution().since(m.reads).count() + r.writes.distribution().since(m.writes).count()
	m.rejected = r.rejections.distribution().since(m.rejections).count()
	m.missed = r.schedule.missed(end)
	return m
}

// measurement starts a measurement at the current counts.
func (r *run) measurement() *measurement {
	return &measurement{reads: r.reads.distribution(), writes: r.writes.distribution(), failed: r.failed.distribution(),
		rejections: r.rejections.distribution()}
}

// reportPhase calls onSecond every second during one phase of the run, and returns false if ctx is canceled first. offset is the
// value of Second.Elapsed at the start of the phase.
func (r *run) reportPhase(ctx context.Context, start time.Time, length, offset time.Duration, onSecond func(Second)) bool {
	before, failed, last := r.all(), r.failures.count(), start
	for mark := time.Second; mark <= length; mark += time.Second {
		if !sleep(ctx, mark-time.Since(start)) {
			return false
		}
		now, all, failures := time.Now(), r.all(), r.failures.count()
		delta := all.since(before)
		onSecond(Second{Elapsed: offset + mark, PerSecond: float64(delta.count()) / now.Sub(last).Seconds(),
			P50: delta.quantile(0.5), P99: delta.quantile(0.99), Failed: failures - failed})
		before, failed, last = all, failures, now
	}
	return sleep(ctx, length-time.Since(start))
}

// all returns the combined distribution of reads and writes.
func (r *run) all() *distribution { return r.reads.distribution().plus(r.writes.distribution()) }
