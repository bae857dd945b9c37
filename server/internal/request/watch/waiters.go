package watch

import (
	"maps"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// A waiter is a watcher whose query is a write; see typed.Wait. Its read returns how many such writes
// could proceed, and only that many waiters get a turn, in the order of their arrival.
//
// Nodes that granted turns independently would all send a write for the same job. The waiters of a
// group therefore have their own notifier, which is a proxy on every node except the leader. Turns
// only avoid failed writes: no result depends on them.
//
// A round visits only the active lines. Waiters that differ in an irrelevant argument, such as the
// name of a worker, have distinct reads that all become stale together. While the front of a line takes
// the jobs, only its reads run at once. The others are postponed, and limited to the same share of time
// as watches.

// waiterLines is the part of a notifier that grants turns. It is guarded by hub.mu.
type waiterLines struct {
	lines             map[lineKey]*line
	activeLines       []*line // the lines whose turns may change
	hasWaitersChanged bool    // a round is needed
	// postponed has stale reads that are in no round yet. They count as due.
	postponed     map[*read]struct{}
	postponedWork tokenBucket
}

// IsTurn reports whether a waiter must send its write now.
func (m Message) IsTurn() bool { return m.Response != nil && string(m.Response.Bytes) == typed.Turn }

// grantsTurns reports whether the notifier has waiters, and is not their proxy.
func (n *notifier) grantsTurns() bool { return n.key.hasWaiters && n.upstream == nil }

// origin returns the local replica that must serve a notifier, or else nil and the peer, which is 0
// if there is none. While a member cannot grant turns, each replica grants its own.
func (h *Hub) origin(dispatcher *node.Group, hasWaiters bool) (local *node.Group, peer uint64) {
	local, peer = private.Of(dispatcher).Replica(), h.options.Peers.ShardLeader(dispatcher.ID())
	switch {
	case hasWaiters && !h.options.PeersGrantTurns():
		return local, 0
	case hasWaiters && peer != 0 && dispatcher.Leader() != h.options.NodeID:
		return nil, peer
	}
	return local, peer
}

// enqueueLocked adds a waiter, which has joined its read, to the end of its line.
func (n *notifier) enqueueLocked(w *watcher) {
	r := w.read
	if r.line == nil {
		key := lineKey{command: n.hub.options.Commands.Awaited(r.query)}
		key.slot, _ = key.command.Slot(r.query) // 0 without a key
		if n.lines[key] == nil {
			n.lines[key] = &line{lineKey: key, results: map[int]int{}}
		}
		r.line = n.lines[key]
	}
	w.queued = r.line.waiters.PushBack(w)
}

// dequeueLocked removes a waiter from its line, before it leaves its read.
func (n *notifier) dequeueLocked(w *watcher) {
	r, l := w.read, w.read.line
	l.waiters.Remove(w.queued)
	if l.waiters.Len() == 0 {
		delete(n.lines, l.lineKey)
	}
	if len(r.watchers) == 1 {
		l.countResult(r.available, -1)
		delete(n.postponed, r)
	}

	n.activateLocked(l)
	n.hasWaitersChanged = true
	async.Signal(n.wake)
}

func (n *notifier) activateLocked(l *line) {
	if !l.isActive {
		l.isActive, n.activeLines = true, append(n.activeLines, l)
	}
}

// scheduleWaitersLocked runs when a round opens. It orders or postpones the due reads, and returns
// how many are at the front of their lines. Those run first.
func (n *notifier) scheduleWaitersLocked() (front int) {
	var due, behind []*read
	for _, r := range n.round.due {
		n.activateLocked(r.line)
		n.postponed[r] = struct{}{}
	}
	resume := func(r *read, to *[]*read) {
		if _, isPostponed := n.postponed[r]; isPostponed {
			delete(n.postponed, r)
			*to = append(*to, r)
		}
	}

	now, timeout := time.Now(), n.hub.options.ElectionTimeout
	n.hasWaitersChanged = false
	for _, l := range n.activeLines {
		l.postpones = now.Sub(l.servedAt) < timeout && now.Sub(l.overtakenAt) >= timeout
		l.pruneTurns(n.round.index, now.Add(-timeout))
		for _, w := range l.front() {
			resume(w.read, &due)
		}
	}
	for _, r := range n.round.due {
		if !r.line.postpones {
			resume(r, &behind)
		}
	}

	if len(n.postponed) > 0 && n.postponedWork.pause(now) <= 0 {
		var work time.Duration
		for r := range n.postponed {
			work += callCost + time.Duration(r.took.Load())
		}
		n.postponedWork.spend(now, min(costFactor*work, timeout))
		behind = slices.AppendSeq(behind, maps.Keys(n.postponed))
		n.postponed = map[*read]struct{}{}
	}
	n.round.due = append(due, behind...)
	return len(due)
}

// grantTurnsLocked runs when a round closes. It also runs after the round's first batch, so that the
// earliest waiters do not wait for the reads of all others.
func (n *notifier) grantTurnsLocked() {
	n.activeLines = slices.DeleteFunc(n.activeLines, func(l *line) bool {
		left := l.reviewTurns()
		needsRound := l.grantTurns(left) || l.changedAt > n.round.index
		l.answerUnserved()

		n.hasWaitersChanged = n.hasWaitersChanged || needsRound
		l.isActive = needsRound || len(l.turns) > 0 || len(l.unserved) > 0
		return !l.isActive
	})
}
