package clocks

import "sync/atomic"

// Replicated is the replicated time of one group as one of its replicas knows it: how far it is ahead of the
// monotonic clock of the node. That only grows, so replicated time advances at least as fast as the
// monotonic clock of the leader, whatever wall clocks show, and also from a time that is hours ahead.
//
// The log has the rest: an entry carries the time that its leader has given it, and applying it never moves
// replicated time back. So what a replica notes here decides nothing that must be the same everywhere. A new
// leader goes on from the newest entry that it has applied.
type Replicated struct{ ahead atomic.Int64 } // 0 = not known yet

// Note takes replicated time as it was at a moment, or before.
func (t *Replicated) Note(clock int64, at Moment) {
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
