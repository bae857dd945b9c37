package watch

import (
	"container/list"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
)

// lineKey identifies the waiters that compete for turns: those of one command and key.
type lineKey struct {
	command *typed.Declaration
	slot    int
}

// line holds the waiters of a lineKey, and decides their turns. It is guarded by hub.mu.
type line struct {
	lineKey
	waiters list.List // in the order of their turns
	// turns has the waiters with a turn. That of a waiter that has left counts until the next round
	// opens, because only that round is certain to observe its write.
	turns []*watcher
	// unserved has the waiters whose first response depends on whether they get a turn.
	unserved []*watcher
	// results counts the reads by their positive results. No turn is left beyond the largest.
	results map[int]int
	// spare is how many more turns the read of the latest grant would have allowed.
	spare int
	// stops counts how often grantTurns has postponed an overtaking since a waiter last left with a turn.
	stops int

	changedAt uint64 // the highest index at which a read observed a change
	takenAt   uint64 // the index at which a turn was last seen to have ended, unless it expired
	// servedAt and overtakenAt are the times of the last grants in order, and out of order.
	servedAt, overtakenAt time.Time
	// postpones is set if turns have recently been granted, and all in order. The next job is then
	// probably for the front of the line too, so the reads behind it are postponed.
	postpones bool
	isActive  bool // the line is in notifier.activeLines
}

// turn is a waiter's permission to send its write. The zero value is no turn.
type turn struct {
	grantedAt time.Time
	index     uint64 // the index of the read at the last notification
}

func (w *watcher) hasTurn() bool { return !w.turn.grantedAt.IsZero() }

func (l *line) hasLeft(w *watcher) bool { return w.read == nil || w.read.line != l }

// record stores the result that a read has at an index.
func (l *line) record(r *read, available int, index uint64) {
	l.countResult(r.available, -1)
	l.countResult(available, 1)

	if isRepeated := r.notifier.round.isOpen && r.isAheadOfRound(); !isRepeated {
		r.lowest, r.highest, r.previousIndex = r.available, r.available, r.index
	}
	r.lowest, r.highest = min(r.lowest, available), max(r.highest, available)
	if r.lowest != r.highest {
		l.changedAt = max(l.changedAt, index)
	}
	r.available = available
}

func (l *line) countResult(available, delta int) {
	l.results[available] += delta
	if available <= 0 || l.results[available] == 0 {
		delete(l.results, available)
	}
}

// availability returns the lowest and the highest result that a read may have had since the round opened,
// and the index of the earliest result on which they depend. The reads of a round observe different
// states, so a later change must not count until all have observed it.
func (r *read) availability() (lowest, highest int, since uint64) {
	opened := r.notifier.round.index
	if !r.isAheadOfRound() {
		return r.available, r.available, opened
	}
	return r.lowest, r.highest, min(r.previousIndex, opened)
}

// isAheadOfRound reports whether the read has observed writes that followed the opening of the round.
func (r *read) isAheadOfRound() bool { return r.index > r.notifier.round.index }

// pruneTurns ends the turns of the waiters that have left, when the round with this index opens.
//
// A waiter whose turn was granted before expiry moves to the end, so that a slow write does not block
// the others. The waiters of a stalled client or peer are canceled by their port or source.
func (l *line) pruneTurns(index uint64, expiry time.Time) {
	l.turns = slices.DeleteFunc(l.turns, func(w *watcher) bool {
		switch {
		case l.hasLeft(w):
			l.takenAt, l.stops = max(l.takenAt, index), 0
		case w.turn.grantedAt.Before(expiry):
			w.turn = turn{}
			l.waiters.MoveToBack(w.queued)
		default:
			return false
		}
		return true
	})
}

// front returns the waiters whose reads must not be postponed: those that have a turn or need a
// first response, and the next ones that may get a turn.
func (l *line) front() []*watcher {
	front := slices.DeleteFunc(slices.Concat(l.turns, l.unserved), l.hasLeft)
	for e, wanted := l.waiters.Front(), l.spare; e != nil && wanted >= 0; e = e.Next() {
		if w := e.Value.(*watcher); w.isEvaluated && !w.hasTurn() {
			front = append(front, w)
			wanted--
		}
	}
	return front
}

// reviewTurns revokes the turns whose writes cannot proceed, and repeats the others after a change,
// because their writes may have failed between two rounds. It counts the turns of waiters that have left.
func (l *line) reviewTurns() (left int) {
	l.turns = slices.DeleteFunc(l.turns, func(w *watcher) bool {
		if l.hasLeft(w) {
			left++
			return false
		}
		if _, highest, _ := w.read.availability(); highest <= 0 {
			w.turn = turn{} // the waiter keeps its position
			l.takenAt = max(l.takenAt, w.read.index)
		} else if w.read.available > 0 && w.turn.index < w.read.index {
			w.serveLocked()
		}
		return !w.hasTurn()
	})
	return left
}

// stopsMax limits line.stops. Ordinary calls may take each new job of a waiter, or its write may be slow.
// Neither must block the waiters behind it.
const stopsMax = 16

// grantTurns grants turns in order, and reports whether it has stopped at a waiter that needs another
// round.
//
// A waiter gets a turn if its result exceeds the number of earlier turns, which starts with those of the
// waiters that have left. Later turns do not count, or a busy queue would starve the waiters it overtakes.
//
// Two waiters for the same jobs get different results if a job is added or taken between their reads.
// So a waiter overtakes only if neither can be the reason, and until then no later waiter does. A job
// was not added if the waiter's read had it when the round opened. None was taken if the blocked reads
// are no newer than its results, or if no turn has existed since those.
func (l *line) grantTurns(earlier int) (needsRound bool) {
	most := 0
	for available := range l.results {
		most = max(most, available)
	}

	l.spare = 0
	isOvertaking, hadTurns := false, len(l.turns) > 0
	var blockedAt uint64 // the highest index of the reads that are overtaken
	for e := l.waiters.Front(); e != nil; e = e.Next() {
		w := e.Value.(*watcher)
		if w.hasTurn() {
			earlier++
		}
		if !w.isEvaluated || w.hasTurn() {
			continue
		}
		if w.read.isDue {
			return !isOvertaking // no later waiter may overtake this one
		}
		if earlier >= most {
			break
		}

		if earlier >= w.read.available {
			isOvertaking, blockedAt = true, max(blockedAt, w.read.index)
			continue
		}

		lowest, _, since := w.read.availability()
		mayBeAdded := isOvertaking && lowest <= earlier
		mayBeTaken := blockedAt > since && (hadTurns || l.takenAt >= since)
		if (mayBeAdded || mayBeTaken) && l.stops < stopsMax {
			l.stops++
			return true
		}
		if mayBeAdded {
			continue
		}

		w.turn.grantedAt, l.turns = time.Now(), append(l.turns, w)
		w.serveLocked()
		earlier++
		l.spare = w.read.available - earlier
		if isOvertaking {
			l.overtakenAt = w.turn.grantedAt
		} else {
			l.servedAt = w.turn.grantedAt
		}
	}
	return false
}

// answerUnserved sends their first responses to the waiters for which no turn is left.
func (l *line) answerUnserved() {
	l.unserved = slices.DeleteFunc(l.unserved, func(w *watcher) bool {
		if l.hasLeft(w) || w.isServed {
			return true
		}
		if !w.read.isDue && w.read.available <= len(l.turns) {
			w.serveLocked()
		}
		return w.isServed
	})
}

// serveLocked queues the current response. That of a waiter tells whether it has a turn.
func (w *watcher) serveLocked() {
	w.turn.index, w.isServed = w.read.index, true
	w.notifyLocked(true)
}
