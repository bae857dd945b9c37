package replica

import (
	"errors"
	"slices"
)

// batches lists this replica's uncommitted proposals, oldest first.
//
// Invariant: indexes increase within a term. A replica that lost and regained leadership may have two batches with
// the same index and different terms.
type batches struct {
	list []*Batch
}

func (b *batches) add(batch *Batch) { b.list = append(b.list, batch) }

// resolve removes all batches at the index of a committed entry. The batch of that entry's term is committed; the
// others were overwritten.
func (b *batches) resolve(index, term uint64) (committed *Batch, lost []*Batch) {
	if len(b.list) == 0 {
		return nil, nil
	}
	if head := b.list[0]; head.Index == index && head.Term == term && b.inOneTerm() {
		b.list[0] = nil
		b.list = b.list[1:]
		return head, nil
	}
	for _, batch := range b.remove(func(i uint64) bool { return i == index }) {
		if batch.Term == term {
			committed = batch
		} else {
			lost = append(lost, batch)
		}
	}
	return committed, lost
}

func (b *batches) inOneTerm() bool { return b.list[0].Term == b.list[len(b.list)-1].Term }

// upTo removes and returns the batches at or below index.
func (b *batches) upTo(index uint64) []*Batch {
	return b.remove(func(i uint64) bool { return i <= index })
}

// remove removes and returns the batches whose index satisfies which.
func (b *batches) remove(which func(index uint64) bool) (removed []*Batch) {
	kept := b.list[:0]
	for _, batch := range b.list {
		if which(batch.Index) {
			removed = append(removed, batch)
		} else {
			kept = append(kept, batch)
		}
	}
	clear(b.list[len(kept):])
	b.list = kept
	return removed
}

// failBatches adds the batches to Ready.FailedCommands or Ready.FailedConfChanges. unknown is set if they may still be applied.
func (r *Replica) failBatches(lost []*Batch, unknown bool, err error) {
	var proposals []Proposal
	for _, b := range lost {
		proposals = append(proposals, b.Proposals...)
		if b.change != nil {
			r.out.FailedConfChanges = append(r.out.FailedConfChanges,
				ChangeResult{Change: b.change, Err: err, Unknown: unknown})
		}
	}
	if proposals != nil {
		r.out.FailedCommands = append(r.out.FailedCommands, FailedCommands{Proposals: proposals, Err: err, Unknown: unknown})
	}
}

// failTruncated fails the commands that another leader truncated from this log, if their indexes stay unused for an
// election timeout. In an idle group they would otherwise wait forever. The outcome is unknown, because a replica
// that still has the entries may be elected and commit them.
func (r *Replica) failTruncated() {
	truncated := func(index uint64) bool { return index > r.last }
	if !slices.ContainsFunc(r.uncommitted.list, func(b *Batch) bool { return truncated(b.Index) }) {
		r.truncatedTicks = 0
		return
	}
	r.truncatedTicks++
	if r.truncatedTicks >= r.config.ElectionTicks {
		r.failBatches(r.uncommitted.remove(truncated), true, errors.New("replica: entry truncated by another leader"))
	}
}

// Pending removes and returns all commands, so that the caller can fail them. The commands in queued were
// definitely not applied. The commands in placed are in the log and may be applied. Ready still returns the
// committed entries, but without their batches.
func (r *Replica) Pending() (queued, placed []Proposal) {
	r.out.FailedConfChanges = r.PendingChanges()
	queued, r.queue = append(r.queue, r.out.Forward...), nil
	for _, lost := range r.out.FailedCommands {
		if lost.Unknown {
			placed = append(placed, lost.Proposals...)
		} else {
			queued = append(queued, lost.Proposals...)
		}
	}
	for _, a := range r.committed {
		r.proposed = append(r.proposed, a.Batches...)
		a.Batches = nil
	}
	for _, b := range r.proposed {
		if b != nil {
			placed = append(placed, b.Proposals...)
		}
	}
	r.proposed = nil
	r.out.Forward, r.out.FailedCommands = nil, nil
	for _, b := range r.uncommitted.upTo(^uint64(0)) {
		placed = append(placed, b.Proposals...)
	}
	return queued, placed
}

// PendingReads removes and returns all reads that Ready has not handed out.
func (r *Replica) PendingReads() []Read {
	r.reads.retry()
	waiting := append(r.reads.waiting, r.reads.arrived...)
	r.reads.waiting, r.reads.arrived = nil, nil
	for _, round := range r.out.Reads {
		waiting = append(waiting, round.Reads...)
	}
	r.out.Reads = nil
	return waiting
}
