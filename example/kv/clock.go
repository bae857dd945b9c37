package main

import (
	"math"
	"time"
)

// clock estimates replicated time for reads. Writes carry a timestamp; a read extrapolates from the last one using the monotonic
// clock, so the local wall clock is irrelevant. The estimate lags by the replication delay, and never exceeds the timestamp that
// the leader assigns to the next write. A key that has expired for a read has therefore also expired for every later write, except
// briefly after a leader change.
//
// Times are Unix microseconds.
type clock struct {
	elapsed func() time.Duration // monotonic time since the clock was created
	base    int64                // lower bound of the replicated time when elapsed was 0
	last    int64                // timestamp of the last write; replicated
}

func newClock() clock {
	start := time.Now()
	return clock{elapsed: func() time.Duration { return time.Since(start) }, base: math.MinInt64} //connect:allow only reads use the estimate
}

// observe updates the estimate from the timestamp of the write being applied.
func (c *clock) observe() { c.base = max(c.base, c.last-c.elapsed().Microseconds()) }

// reset resets the estimate to the timestamp of a restored snapshot.
func (c *clock) reset(last int64) {
	c.last = last
	c.base = last - c.elapsed().Microseconds()
}

func (c *clock) now() int64 { return c.base + c.elapsed().Microseconds() }
