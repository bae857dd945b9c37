package watch

import (
	"slices"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// A waiter is a watcher whose query is a write; see typed.Wait. Its read returns how many such writes
// could proceed, and only that many waiters get a turn, in the order of their arrival.
//
// Nodes that granted turns independently would all send a write for the same job. The waiters of a
// group therefore have their own notifier, which is a proxy on every node except the leader. Turns
// only avoid failed writes: no result depends on them.

// line identifies the waiters that compete for turns: those of one command and key.
type line struct {
	command *typed.Declaration
	slot    int
}

// turn is a waiter's permission to send its write. The zero value is no turn.
type turn struct {
	line      line
	grantedAt time.Time
	index     uint64 // the index of the read at the last notification
}

// IsTurn reports whether a waiter must send its write now.
func (m Message) IsTurn() bool { return m.Response != nil && string(m.Response.Bytes) == typed.Turn }

func (w *watcher) hasTurn() bool { return w.turn.line.command != nil }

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

// pruneWaitersLocked runs when a round opens. It removes the waiters that have left. Their turns count
// until now, because only this round is certain to observe their writes.
//
// A waiter that has held its turn for an election timeout moves to the end, so that a slow write does
// not block the others. The waiters of a stalled client or peer are canceled by their port or source.
func (n *notifier) pruneWaitersLocked() {
	var expired []*watcher
	remaining := n.waiters[:0]
	for _, w := range n.waiters {
		switch {
		case w.read == nil || w.read.notifier != n:
		case w.hasTurn() && time.Since(w.turn.grantedAt) > n.hub.options.ElectionTimeout:
			w.turn, expired = turn{}, append(expired, w)
		default:
			remaining = append(remaining, w)
		}
	}
	remaining = append(remaining, expired...)
	clear(n.waiters[len(remaining):])
	n.waiters, n.hasWaitersChanged = remaining, false
}

// availability returns the lowest and the highest result that a read may have had since the round opened.
// The reads of a round observe different states, so a later change must not count until all have observed it.
func (r *read) availability() (lowest, highest int) {
	if r.index <= r.notifier.round.index {
		return r.available, r.available
	}
	return min(r.available, r.wasAvailable), max(r.available, r.wasAvailable)
}

// promoteFirstWaiterLocked moves the due read of the earliest waiter to the front of the round.
func (n *notifier) promoteFirstWaiterLocked() {
	isDue := func(w *watcher) bool { return w.read.isDue }
	if i := slices.IndexFunc(n.waiters, isDue); i >= 0 {
		due := n.round.due
		j := slices.Index(due, n.waiters[i].read)
		due[0], due[j] = due[j], due[0]
	}
}

// grantTurnsLocked runs when a round closes. It also runs after the round's first read, so that the
// earliest waiter does not wait for the reads of all others.
func (n *notifier) grantTurnsLocked() {
	turns := map[line]int{}
	for _, w := range n.waiters {
		if w.read != nil {
			lowest, highest := w.read.availability()
			n.hasWaitersChanged = n.hasWaitersChanged || lowest != highest
			if highest <= 0 {
				w.turn = turn{} // the waiter keeps its position
			}
		}
		if w.hasTurn() {
			turns[w.turn.line]++
		}
	}

	for _, w := range n.waiters {
		r := w.read
		if r == nil || !w.isEvaluated {
			continue
		}
		if r.isDue {
			return // no later waiter may overtake this one
		}

		lowest, _ := r.availability()
		isGranted := !w.hasTurn() && turns[r.line] < lowest
		if isGranted {
			w.turn = turn{line: r.line, grantedAt: time.Now()}
			turns[r.line]++
		}
		// A turn is repeated after a change, because its write may have failed between two rounds.
		isRepeated := w.hasTurn() && r.available > 0 && w.turn.index < r.index
		isUndecided := lowest <= 0 && r.available > 0 // until the next round
		isFirst := !w.isServed && !isUndecided
		if isGranted || isRepeated || isFirst {
			w.turn.index, w.isServed = r.index, true
			w.notifyLocked(true)
		}
	}
}
