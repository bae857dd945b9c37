package clocks

import "sync/atomic"

// Replicated is one replica's view of its group's replicated time, stored as the offset from the node's monotonic
// clock. The offset only grows. So replicated time advances at least as fast as the leader's monotonic clock,
// whatever the wall clocks show, even if it is hours ahead of them.
//
// Determinism comes from the log, not from this type: each entry carries the time that its leader gave it, and
// applying an entry never moves replicated time back. So replicas need not agree on the offset. A new leader
// continues from the newest entry that it has applied.
type Replicated struct{ ahead atomic.Int64 } // 0 = not known yet

// Observe records that replicated time had reached clock by the moment at.
func (t *Replicated) Observe(clock int64, at Moment) {
	for ahead := clock - at.Mono; ; {
		known := t.ahead.Load()
		if ahead <= known || t.ahead.CompareAndSwap(known, ahead) {
			return
		}
	}
}

// Next returns the time of an entry that is proposed now.
func (t *Replicated) Next(now Moment) int64 {
	ahead := max(t.ahead.Load(), now.trusted)
	if ahead == 0 {
		return now.Wall
	}
	return now.Mono + ahead
}
