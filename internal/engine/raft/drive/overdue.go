package drive

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// Timers fire and keys expire only in log entries. After a start, the state therefore still has
// whatever has ended while the group was down, until the leader's first tick is applied. Reads of all
// levels wait for that tick in the apply stage, which every interface uses.

// overdueWaitMax limits that wait, because a full disk or full memory prevents the tick.
const overdueWaitMax = 3 * time.Second

// Deadlines is a state machine for which package server proposes ticks.
type Deadlines interface {
	// FirstDeadline returns the replicated time from which the state is outdated, or the zero time.
	// Once an applied entry has handled all deadlines from before the start, it returns only the
	// index of that entry. It runs in the apply stage.
	FirstDeadline() (due time.Time, handledIndex uint64)
}

// overdueWait is the state of the wait. It belongs to the apply stage, except for hasReads.
type overdueWait struct {
	// localSince and confirmedSince are the ticks at which the first local read and the first other
	// read began to wait, or 0. They are separate, because a local read may wait before there is a quorum.
	localSince, confirmedSince int64
	// hasReads is set while reads wait. The event loop then queues a task in each tick.
	hasReads atomic.Bool
}

// checkDeadlines reports whether a read must wait for an overdue tick. Otherwise it returns an
// applied index that the read must reflect, which an on-disk state may not have committed yet.
func (a *Applier) checkDeadlines(r replica.Read) (minIndex uint64, mustWait bool) {
	g := a.group
	call, isCall := r.(*Call)
	if !isCall || call.System || g.Deadlines == nil {
		return 0, false
	}
	due, handledIndex := g.Deadlines.FirstDeadline()
	if due.IsZero() || due.After(time.Unix(0, g.ReplicatedTime(g.Node.Clock.Now()))) {
		return handledIndex, false
	}

	since, now := &a.overdueWait.confirmedSince, max(1, g.Node.Peers.Ticks())
	if call.Level.Local {
		since = &a.overdueWait.localSince
	}
	*since = cmp.Or(*since, now)
	return 0, time.Duration(now-*since)*g.Node.Tick < overdueWaitMax
}

// deferReads returns the reads that wait for a tick to the pending reads.
func (a *Applier) deferReads(waiting []replica.ReadRound) {
	a.pendingReads.add(waiting)
	hadReads := a.overdueWait.hasReads.Swap(len(waiting) > 0)
	if len(waiting) > 0 && !hadReads {
		a.group.Wake(a.group.Node.ID()) // a quiescent group gets no ticks
	}
}
