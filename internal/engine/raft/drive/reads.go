package drive

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/shard"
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

// hasWithdrawn reports whether any of the reads was canceled.
func hasWithdrawn(round replica.ReadRound) bool {
	return slices.ContainsFunc(round.Reads, replica.Read.Withdrawn)
}

// sweep fails the pending reads whose callers have stopped waiting. On a removed node it fails all pending reads, because
// that node applies no more entries.
func (a *Applier) sweep() {
	failReads(a.pendingReads.sweep(), ErrNoLeader)
	if !a.group.Removal.NodeRemoved() {
		return
	}
	for _, round := range a.pendingReads.take() {
		failReads(round.Reads, fmt.Errorf("%w: group %d", ErrRemoved, a.group.ID))
	}
}

// scheduleSweep schedules a sweep if any reads are pending. A canceled read whose index is never reached would otherwise
// hold its capacity forever.
func (a *Applier) scheduleSweep() {
	if a.pendingReads.count.Load() > 0 && a.pendingReads.due.CompareAndSwap(false, true) {
		a.group.ApplyStage.Enqueue(Task{sweep: true})
	}
}

// serveReads queues the reads of a task, and serves all pending reads whose index is applied.
func (a *Applier) serveReads(t *Task) error {
	a.pendingReads.add(t.Reads)
	// A read that was canceled before it arrived here has not triggered a sweep.
	late := slices.ContainsFunc(t.Reads, hasWithdrawn)
	confirmed := slices.ContainsFunc(t.Reads, func(r replica.ReadRound) bool { return r.Confirmed })
	t.Reads = nil
	if t.sweep || late {
		a.sweep()
	}
	if err := a.servePendingReads(); err != nil {
		return err
	}
	if confirmed {
		a.group.Node.Process.Yield() // lets callers submit their next reads in time to share a ReadIndex round
		a.group.Events.Post(Event{Kind: EventReadsServed})
	}
	return nil
}

// servePendingReads serves the reads whose index is applied, unless they wait for an overdue tick.
func (a *Applier) servePendingReads() error {
	var waiting []replica.ReadRound
	defer func() { a.deferReads(waiting) }() // also after a failure, which rejects the pending reads

	for applied := a.Applied(); ; {
		// A read is removed from the list before user code runs for it, so it ends exactly once even if that code panics.
		r, index, ok := a.pendingReads.next(applied)
		if !ok {
			return nil
		}

		minIndex, mustWait := a.checkDeadlines(r)
		if mustWait {
			waiting = append(waiting, replica.ReadRound{Index: index, Reads: []replica.Read{r}})
		} else if err := a.serveRead(r, max(index, minIndex), applied); err != nil {
			return err
		}
	}
}

// PeerRead is a linearizable read that does not query the state machine, and sends its own response.
type PeerRead interface {
	replica.Read
	// Respond runs in the apply stage, once the read index is applied. It is not called if the read fails.
	Respond()
}

// serveRead answers a read that must see all entries up to index.
func (a *Applier) serveRead(r replica.Read, index, applied uint64) error {
	call, ok := r.(*Call)
	if !ok {
		if read, ok := r.(PeerRead); ok {
			read.Respond()
		}
		a.markCaughtUp()
		return nil
	}
	if !call.Claim() {
		call.Finish(Result{}, ErrNoLeader)
		return nil
	}
	if call.System { // it asks only for the applied index
		call.Finish(Result{Index: applied}, nil)
		return nil
	}
	if a.group.withholdsRead(call) {
		call.Finish(Result{}, ErrOutvoted)
		return nil
	}
	a.progressAt.Store(a.group.Node.Peers.Ticks()) // a long series of reads is not a stall
	if a.group.DiskState != nil && !a.state.IsQuick(call.Payload) {
		return a.serveConcurrently(call, index)
	}
	answer, err := a.query(a.state.Query, call)
	return a.finishQuery(call, applied, answer, err)
}

// query runs a query. A panic fails only this read, because a query does not modify the state. If it stopped the group, a
// client that retries on other nodes would stop the group on all of them. runtime.Goexit does stop the group.
func (a *Applier) query(ask func([]byte) ([]byte, error), call *Call) (answer []byte, err error) {
	if call.Observer != nil {
		call.Observer.QueryStarted(call.ObserverID)
		defer call.Observer.QueryEnded(call.ObserverID)
	}

	returned := false
	defer func() {
		if v := recover(); v != nil {
			a.group.logPanic("state machine query", v)
			err = fmt.Errorf("%w: %v", ErrQueryPanic, v)
		} else if !returned {
			a.group.failPermanently(ErrGoexit)
			call.Finish(Result{}, fmt.Errorf("%w: %w", ErrQueryPanic, ErrGoexit))
		}
	}()
	answer, err = ask(call.Payload)
	returned = true
	return answer, err
}

// finishQuery finishes a read. It returns an error if the state machine has failed.
func (a *Applier) finishQuery(call *Call, applied uint64, answer []byte, err error) error {
	if errors.Is(err, ErrQueryPanic) {
		call.Finish(Result{}, err)
		return nil
	}
	if err != nil {
		if started := a.group.Rebuilder.start(err); started {
			call.Finish(Result{}, ErrRebuilding)
			return err
		}
		callErr := fmt.Errorf("%w: %w", ErrGroupFailed, err)
		// A user's store may fail because of the read's arguments, so a retry would stop the next replica too.
		if a.group.HasUserStore || a.group.Node.IsShard(a.group.ID) {
			callErr = fmt.Errorf("%w: %v", shard.ErrFatalRead, err) // a wrapped cause could make the error retryable
		}
		call.Finish(Result{}, callErr)
		return applyerror.OfError(fmt.Errorf("node: state machine query: %w", err), 0)
	}
	call.Finish(Result{Index: applied, Answer: answer}, nil)
	return nil
}
