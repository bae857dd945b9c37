package load

import (
	"context"
	"time"
)

// Second is what happened in one second of a run.
type Second struct {
	Elapsed   time.Duration // since the warm-up; 0 or less within it
	PerSecond float64
	P50, P99  time.Duration
	Failed    uint64
}

// watch waits until the plan is over or ctx ends, and calls tell every second.
func (r *run) watch(ctx context.Context, tell func(Second)) *measurement {
	if !r.follow(ctx, r.schedule.began, r.plan.WarmUp, -r.plan.WarmUp, tell) {
		return r.measurement()
	}
	m := r.measurement()
	began := time.Now()
	r.follow(ctx, began, r.plan.Duration, 0, tell)
	ended := time.Now()
	m.elapsed = ended.Sub(began)
	m.answered = r.reads.distribution().since(m.reads).count() + r.writes.distribution().since(m.writes).count()
	m.refused = r.refusals.distribution().since(m.refusals).count()
	m.missed = r.schedule.missed(ended)
	return m
}

// measurement starts a measurement at the current counts.
func (r *run) measurement() *measurement {
	return &measurement{reads: r.reads.distribution(), writes: r.writes.distribution(), failed: r.failed.distribution(),
		refusals: r.refusals.distribution()}
}

// follow calls tell every second for one phase of the run, and reports false if ctx ends first. offset is the
// Second.Elapsed at which the phase begins.
func (r *run) follow(ctx context.Context, began time.Time, length, offset time.Duration, tell func(Second)) bool {
	before, failed, last := r.all(), r.failures.count(), began
	for mark := time.Second; mark <= length; mark += time.Second {
		if !sleep(ctx, mark-time.Since(began)) {
			return false
		}
		now, all, failures := time.Now(), r.all(), r.failures.count()
		passed := all.since(before)
		tell(Second{Elapsed: offset + mark, PerSecond: float64(passed.count()) / now.Sub(last).Seconds(),
			P50: passed.quantile(0.5), P99: passed.quantile(0.99), Failed: failures - failed})
		before, failed, last = all, failures, now
	}
	return sleep(ctx, length-time.Since(began))
}

// all is the distribution of reads and writes together.
func (r *run) all() *distribution { return r.reads.distribution().plus(r.writes.distribution()) }
