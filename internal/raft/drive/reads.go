package drive

import (
	"fmt"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/replica"
)

// pendingReads holds the reads that wait in the apply stage until their index is applied, sorted by index.
type pendingReads struct {
	rounds []replica.ReadRound
	count  atomic.Int64 // of rounds, for other stages
	due    atomic.Bool  // a task that asks for a sweep is queued
}

// add inserts rounds. They usually arrive in order.
func (p *pendingReads) add(rounds []replica.ReadRound) {
	for _, round := range rounds {
		at := len(p.rounds)
		if at > 0 && p.rounds[at-1].Index > round.Index {
			at = sort.Search(at, func(i int) bool { return p.rounds[i].Index > round.Index })
		}
		p.rounds = slices.Insert(p.rounds, at, round)
	}
	p.count.Store(int64(len(p.rounds)))
}

// next removes and returns one read whose index is applied, and that index.
func (p *pendingReads) next(applied uint64) (r replica.Read, index uint64, ok bool) {
	for len(p.rounds) > 0 && p.rounds[0].Index <= applied {
		first := &p.rounds[0]
		if len(first.Reads) > 0 {
			r := first.Reads[0]
			first.Reads = first.Reads[1:]
			return r, first.Index, true
		}
		p.rounds[0] = replica.ReadRound{}
		p.rounds = p.rounds[1:]
		p.count.Add(-1)
	}
	return nil, 0, false
}

// take removes and returns all rounds.
func (p *pendingReads) take() []replica.ReadRound {
	rounds := p.rounds
	p.rounds = nil
	p.count.Store(0)
	return rounds
}

// sweep removes and returns the reads whose callers have stopped waiting.
func (p *pendingReads) sweep() (left []replica.Read) {
	p.due.Store(false)
	kept := p.rounds[:0]
	for _, round := range p.rounds {
		waiting := round.Reads[:0]
		for _, r := range round.Reads {
			if r.Withdrawn() {
				left = append(left, r)
			} else {
				waiting = append(waiting, r)
			}
		}
		if round.Reads = waiting; len(waiting) > 0 {
			kept = append(kept, round)
		}
	}
	clear(p.rounds[len(kept):])
	p.rounds = kept
	p.count.Store(int64(len(kept)))
	return left
}

// hasWithdrawn reports whether the caller of any of the reads has left.
func hasWithdrawn(round replica.ReadRound) bool {
	return slices.ContainsFunc(round.Reads, replica.Read.Withdrawn)
}

// sweep fails the parked reads whose callers have stopped waiting. On a removed node it fails all parked reads, because
// that node applies no more entries.
func (a *Applier) sweep() {
	for _, r := range a.pendingReads.sweep() {
		finishRead(r, ErrNoLeader)
	}
	if !a.group.NodeRemoved() {
		return
	}
	for _, round := range a.pendingReads.take() {
		for _, r := range round.Reads {
			finishRead(r, fmt.Errorf("%w: group %d", ErrRemoved, a.group.ID))
		}
	}
}

// scheduleSweep schedules a sweep if any reads are parked. A read may wait for an index that is never reached, and would
// otherwise keep its room for ever.
func (a *Applier) scheduleSweep() {
	if a.pendingReads.count.Load() > 0 && a.pendingReads.due.CompareAndSwap(false, true) {
		a.group.ApplyStage.Enqueue(Task{sweep: true})
	}
}
