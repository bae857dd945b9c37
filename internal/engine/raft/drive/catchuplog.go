package drive

import "slices"

// CatchUpStore is a StateStore that is expensive to transfer. While a member is down or behind, its group retains more log than
// the snapshot interval, so that the member can catch up without a snapshot.
type CatchUpStore interface {
	// CatchUpLimits returns the size up to which the log may grow for that purpose.
	CatchUpLimits() (bytes int64, entries uint64)
}

// retainForCatchUp lowers the index up to which the log is compacted, if another member may need the entries before it.
func (a *Applier) retainForCatchUp(index uint64) uint64 {
	g, log := a.group, a.group.RaftLog()
	a.stateCommits.trimmedTo = index
	store, ok := g.DiskState.(CatchUpStore)
	lacksSpace := g.Node.Disk.Shortage() >= Tight || g.Node.Disk.LogIsFull() || g.StateLacksSpace()
	if !ok || lacksSpace || g.Node.Memory.IsFull() {
		return index
	}
	replicated := a.replicatedIndex()
	if replicated >= index {
		return index
	}
	bytes, entries := store.CatchUpLimits()
	mark, last := log.Mark().Index, log.LastIndex()
	fitting := last - mark
	if size := log.Bytes(); size > bytes { // assume entries of equal size; the next compaction corrects the error
		fitting = uint64(float64(fitting) * float64(bytes) / float64(size))
	}
	return min(index, max(replicated, last-min(fitting, entries)))
}

// replicatedIndex returns the index up to which no other member should need this log. Only the leader tracks their progress. A
// follower may become the leader, so it assumes that a member that is down needs all entries.
func (a *Applier) replicatedIndex() uint64 {
	n := a.group.Node
	isDown := func(id uint64) bool { return id != n.ID() && !n.Peers.Alive(id) }
	if slices.ContainsFunc(AllIDs(a.Membership().ConfState), isDown) {
		return 0
	}
	return a.stateCommits.minMatch
}

// releaseCatchUpLog repeats the last compaction, which retains less once the disk is short of space.
func (a *Applier) releaseCatchUpLog() {
	if index := a.stateCommits.trimmedTo; index > a.group.Snapshots.compactUpTo.Load() {
		a.trimTo(index)
	}
}
