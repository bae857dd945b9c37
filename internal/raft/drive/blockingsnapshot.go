package drive

import (
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
)

// A state machine that cannot be frozen applies nothing while it writes a snapshot: that is a standstill. All members have the
// same log, so all would be due at the same entry, and the service would stop. So they write one after the other:
//
//   - A follower asks the leader for a permit. During its standstill it still appends to its log, so that the leader can commit,
//     and sends its reads to the leader (forwardreads.go). It releases the permit when it has applied what was committed meanwhile.
//   - A leader waits until the followers that are due have written their snapshots. Then it transfers the leadership to the member
//     with the newest snapshot, which will not be due soon, and asks for a permit as a follower.
//   - A member in a standstill accepts no leadership, and campaigns only if no other member is elected.
//   - If the last standstill was short, members need no permit. If no member has measured one yet, a follower writes first.
//
// The growth of the log bounds how long a member waits: see isOverdue. Nodes that do not know the notes ignore them, and write
// as soon as they are due.
//
// Writing at different entries would not replace permits: when clients write faster, the standstills overlap again.
//
// This file has the member that wants to write. permits.go has the notes between the members, and the leader's part.

// blockingSnapshot is the state that the apply stage and the event loop of a group share. The apply stage says that a snapshot is due
// (tryStartBlocking), the event loop decides when it may be written (tickBlockingSnapshot), and the apply stage writes it.
type blockingSnapshot struct {
	phase atomic.Uint32 // one of the phases below
	// intervals is how many budgets of the log were applied since the last snapshot: see intervalsUncoordinated.
	intervals     atomic.Int64
	requested     atomic.Bool   // an operator, or a peer without a log, waits for the snapshot
	withoutPermit atomic.Bool   // the snapshot is written without a permit
	newest        atomic.Uint64 // index of the last snapshot written in a standstill since the start; 0 = none
	// duration is how long a standstill takes, in ns: as measured here, else as another member reports; 0 = unknown.
	duration atomic.Int64
	measured atomic.Bool  // duration was measured on this node
	total    atomic.Int64 // sum of all standstills since the start, in ns
	took     atomic.Int64 // how long the newest snapshot took until it was durable, in ns
}

// The phases of a standstill, in their order.
const (
	phaseIdle       uint32 = iota // no snapshot is due
	phaseDue                      // a snapshot is due, and the member has no permit
	phaseDraining                 // the member has a permit, and first answers the calls under way
	phaseStarting                 // the apply stage was told to write, and has not begun yet
	phaseWriting                  // the state machine writes
	phaseCatchingUp               // the member applies what was committed meanwhile
)

// SnapshotStats is how long a group was at a standstill because its state machine wrote snapshots.
type SnapshotStats struct {
	Total time.Duration // since the node has started
	Took  time.Duration // the newest snapshot in all, until it was on disk; 0 = none was written since the start
}

// SnapshotStats returns the figures of the snapshots that the node has written since its start.
func (g *Group) SnapshotStats() SnapshotStats {
	return SnapshotStats{time.Duration(g.blocking.total.Load()), time.Duration(g.blocking.took.Load())}
}

// BlockedBySnapshotFor returns how long the state machine has been writing a snapshot, or catching up after one. Meanwhile this node
// answers no read from its own state. It returns 0 outside a standstill, and during one that is known to be short. The time
// begins a moment before the state machine writes, so that reads go elsewhere in time.
func (g *Group) BlockedBySnapshotFor() time.Duration {
	s := &g.blocking
	switch s.phase.Load() {
	case phaseDraining, phaseStarting:
		return 1
	case phaseWriting:
		if stands := time.Duration(g.Applier.busyTicks()) * g.Node.Tick; !g.hasShortPause() || stands >= g.Node.shortPause() {
			return max(stands, 1)
		}
	case phaseCatchingUp:
		return time.Duration(s.duration.Load())
	}
	return 0
}

// WritesWithoutPermit reports whether the state machine writes a snapshot without a permit: because the snapshot is overdue, the
// standstill is short, or no other member could serve meanwhile.
func (g *Group) WritesWithoutPermit() bool { return g.blocking.withoutPermit.Load() }

// shortPause is how long the whole service may stop: a transfer of the leadership may take as long.
func (o *Options) shortPause() time.Duration { return o.ElectionTimeout() / 4 }

// hasShortPause reports whether the last standstill was so short that the next one needs no permit.
func (g *Group) hasShortPause() bool {
	lasts := time.Duration(g.blocking.duration.Load())
	return lasts != 0 && lasts < g.Node.shortPause()
}

// tryStartBlocking reports whether the state machine may write a snapshot now. If not, it tells the event loop that a snapshot is
// due.
func (a *Applier) tryStartBlocking(requested bool) bool {
	g, s := a.group, &a.group.blocking
	if s.phase.CompareAndSwap(phaseStarting, phaseWriting) {
		return true
	}
	alone := slices.Equal(AllIDs(a.Membership().State), []uint64{g.Node.ID()})
	switch phase := s.phase.Load(); {
	case phase == phaseCatchingUp:
		return false // the event loop wakes the apply stage when this phase ends
	case alone || g.hasShortPause():
		s.withoutPermit.Store(true)
		s.phase.Store(phaseWriting)
		return true
	}
	o := &g.Node.Options
	s.intervals.Store(max(int64(a.entriesSince/max(1, o.SnapshotEntries)), a.bytesSince/max(1, o.SnapshotBytes)))
	s.requested.Store(requested)
	if s.phase.CompareAndSwap(phaseIdle, phaseDue) {
		g.Wake(g.Node.ID())
	}
	return false
}

// cancel ends a standstill that has not begun. It is not needed when the leader has sent a snapshot meanwhile, or the state
// machine can be frozen now.
func (s *blockingSnapshot) cancel() {
	for _, phase := range []uint32{phaseDue, phaseDraining, phaseStarting} {
		s.phase.CompareAndSwap(phase, phaseIdle)
	}
}

// finishBlocking notes that the state machine has written a snapshot, and for how long nothing was applied.
func (a *Applier) finishBlocking(stood time.Duration) {
	g, s := a.group, &a.group.blocking
	// The clock counts the time for which the machine was suspended, and ticks do not.
	lasts := min(stood, time.Duration(a.busyTicks()+1)*g.Node.Tick)
	s.duration.Store(max(1, int64(lasts)))
	s.measured.Store(true)
	s.newest.Store(a.Applied())
	s.withoutPermit.Store(false)
	if g.hasShortPause() {
		s.phase.Store(phaseIdle)
		return
	}
	s.phase.Store(phaseCatchingUp)
	g.Wake(g.Node.ID())
}

// A budget is how much may be applied between two snapshots: Options.SnapshotEntries or SnapshotBytes, whichever is used up first.
// These constants say after how many budgets a member stops waiting.
const (
	// intervalsUncoordinated holds for a member that has had no answer from a leader for an election timeout, and for a leader that no
	// other member can take over from.
	intervalsUncoordinated = 2
	// intervalsLeading is when a leader hands over: so the leadership moves half as often as snapshots are due.
	intervalsLeading = 2
	// intervalsQueued holds for a member that waits for other members. Under load the log may grow by several budgets during each
	// of their standstills, and a member that did not wait would stop the service.
	intervalsQueued = 16
)

// catchUpTimeouts is for how many election timeouts at most a member keeps its permit to catch up: its disk may hang.
const catchUpTimeouts = 10

// permitState is what the event loop knows about the next standstill of this member, and about the other members. Times are ticks.
type permitState struct {
	dueAt         int64             // when the snapshot became due; 0 = none is due
	grantedAt     int64             // when the permit came; 0 = the member has none
	respondedAt   int64             // when the member last learned that it has a permit, or that another member comes first
	transferredAt int64             // when the member last began to transfer its leadership
	announced     bool              // other members know of the standstill, and must be told of its end
	delayReported bool              // SnapshotDeferred was emitted
	sentGoFirst   bool              // as the leader, the member has asked a follower to write first
	catchUpTo     uint64            // the standstill ends when this index is applied; 0 = not known yet
	writtenAt     int64             // when catchUpTo was set
	newestOf      map[uint64]uint64 // by member that has sent a note: the index of its last snapshot
	table         permitTable       // used while the member leads
}

// tickBlockingSnapshot moves the standstill through its phases. It runs in each tick of the group.
func (d *Driver) tickBlockingSnapshot() {
	c, s, now := &d.permit, &d.blocking, d.Node.Peers.Ticks()
	switch s.phase.Load() {
	case phaseIdle:
		d.releasePermit()
	case phaseDue, phaseDraining:
		if d.canKeepLeading() {
			d.dropPermit()
			c.dueAt = 0
			return
		}
		if c.dueAt == 0 {
			c.dueAt, c.respondedAt = max(1, now), 0
		}
		d.acquirePermit(now)
	case phaseStarting, phaseWriting:
		d.renewPermit()
		d.forwardPendingReads()
		switch {
		case s.phase.Load() == phaseStarting:
			if d.State != nil {
				d.requestSnapshot() // again: a full disk may have kept the stage from the commit before it
			}
		case d.IsLeader() && d.BlockedBySnapshotFor() != 0: // a short standstill is over before another member leads
			d.transferForSnapshot(now)
		}
	case phaseCatchingUp:
		if c.catchUpTo == 0 {
			c.catchUpTo, c.writtenAt = d.Commit.Load(), now
		}
		if d.Applier.Applied() < c.catchUpTo && now-c.writtenAt < catchUpTimeouts*int64(d.Node.ElectionTicks) {
			d.renewPermit()
			return
		}
		s.phase.Store(phaseIdle)
		d.releasePermit()
		d.ApplyStage.Enqueue(Task{}) // the next snapshot may be due already
	}
}

// releasePermit tells the other members that this one applies entries again.
func (d *Driver) releasePermit() {
	c := &d.permit
	if c.dueAt == 0 && !c.announced {
		return
	}
	if c.announced {
		d.broadcastPermitMessage(permitRelease)
	}
	*c = permitState{newestOf: c.newestOf, table: c.table}
}

// acquirePermit asks for a permit for a snapshot that is due, and starts the standstill when it may.
func (d *Driver) acquirePermit(now int64) {
	c := &d.permit
	leader := d.Leader.Load()
	switch {
	case d.NodeRemoved() || leader == d.Node.ID() && d.isOnlyVoter(): // no other member could go on meanwhile
		d.blocking.withoutPermit.Store(true)
		d.startBlockingSnapshot()
	case d.isOverdue(now):
		d.Log.Warn("a snapshot cannot be put off any longer: nothing is applied here while it is written",
			"for", time.Duration(now-c.dueAt)*d.Node.Tick)
		d.blocking.withoutPermit.Store(true)
		d.startBlockingSnapshot()
	case leader == d.Node.ID():
		d.dropPermit()
		d.transferForSnapshot(now)
	case c.grantedAt != 0 && now-c.respondedAt >= int64(d.Node.ElectionTicks)/2:
		d.dropPermit() // the leader may have given it to another member
		d.broadcastPermitMessage(permitRelease)
	case c.grantedAt != 0:
		d.renewPermit()
		d.forwardPendingReads()
		// Calls that only this node can answer would wait for the snapshot, so they go first.
		if !d.core.HasUnservedReads() && d.Applier.pendingReads.count.Load() == 0 || now-c.grantedAt >= int64(d.Node.ElectionTicks) {
			d.startBlockingSnapshot()
		}
	case leader != raft.None:
		d.sendPermitMessage(leader, permitRequest, d.Node.Clock.Now().Elapsed)
	}
	if !c.delayReported && now-c.dueAt >= int64(d.Node.ElectionTicks) && d.blocking.phase.Load() == phaseDue {
		c.delayReported = true
		d.Observer.Emit(Notification{Kind: SnapshotDeferred, Index: d.Applier.Applied(), Detail: d.deferralReason(now)})
	}
}

// dropPermit forgets a permit that was not used. The member has to ask again.
func (d *Driver) dropPermit() {
	d.permit.grantedAt = 0
	d.blocking.phase.CompareAndSwap(phaseDraining, phaseDue)
}

// startBlockingSnapshot has the apply stage write the snapshot.
func (d *Driver) startBlockingSnapshot() {
	s := &d.blocking
	if s.phase.CompareAndSwap(phaseDraining, phaseStarting) || s.phase.CompareAndSwap(phaseDue, phaseStarting) {
		d.ApplyStage.Enqueue(Task{snapshot: true})
	}
}

// isOverdue reports whether the snapshot cannot wait for a permit any longer.
func (d *Driver) isOverdue(now int64) bool {
	c, s, timeout := &d.permit, &d.blocking, int64(d.Node.ElectionTicks)
	switch {
	case c.grantedAt != 0 && !d.IsLeader():
		return false
	case s.requested.Load() && d.quorumNeedsSnapshot(): // nothing commits meanwhile, so taking turns keeps nothing available
	case c.respondedAt != 0 && now-c.respondedAt < timeout:
		return s.intervals.Load() >= intervalsQueued
	}
	// A peer without a log, or an operator, cannot wait until more was applied: that may take for ever.
	waited := now - c.dueAt
	return s.intervals.Load() >= intervalsUncoordinated && waited >= timeout || s.requested.Load() && waited >= 2*timeout
}

// quorumNeedsSnapshot reports whether this node leads, and too few live voters can catch up from its log to form a quorum.
func (d *Driver) quorumNeedsSnapshot() bool {
	isNewLeader := d.Node.Peers.Ticks()-d.LeaderSince.Load() < int64(d.Node.ElectionTicks) // it does not know the peers' logs yet
	if !d.IsLeader() || isNewLeader {
		return false
	}
	return !IsQuorum(d.core.Members(), func(id uint64) bool {
		if id == d.Node.ID() {
			return true
		}
		match, _ := d.core.Reached(id)
		return d.Node.Peers.Alive(id) && match+1 >= d.Wal().FirstIndex()
	})
}

// canKeepLeading reports whether this node leads and may still put its snapshot off.
func (d *Driver) canKeepLeading() bool {
	s := &d.blocking
	return d.IsLeader() && !s.requested.Load() && s.intervals.Load() < intervalsLeading && !d.isOnlyVoter()
}

func (d *Driver) isOnlyVoter() bool { return len(OtherVoters(d.core.Members(), d.Node.ID())) == 0 }

func (d *Driver) deferralReason(now int64) string {
	switch answered := d.permit.respondedAt; {
	case answered != 0 && now-answered < int64(d.Node.ElectionTicks):
		return "other members write theirs first"
	case d.IsLeader():
		return "no other member can take the leadership over"
	}
	return "no leader answers"
}

// inBlockingSnapshot reports whether the state machine of this node writes a snapshot, or will do so in a moment.
func (d *Driver) inBlockingSnapshot() bool {
	return d.blocking.phase.Load() >= phaseDraining
}

// skipsElection reports whether this node leaves an election to the others because its state machine writes a snapshot. It does
// so for an election timeout after it has lost its leader.
func (d *Driver) skipsElection() bool {
	return d.inBlockingSnapshot() && !d.IsLeader() && (d.Leader.Load() != raft.None ||
		d.Node.Peers.Ticks()-d.LeaderSince.Load() < int64(d.Node.ElectionTicks))
}

// hasSnapshotWork reports whether the group needs ticks for a snapshot, and so must not quiesce.
func (d *Driver) hasSnapshotWork() bool {
	c, timeout := &d.permit, int64(d.Node.ElectionTicks)
	waits := c.dueAt != 0 && d.Node.Peers.Ticks()-max(c.dueAt, c.respondedAt) < 2*timeout+2
	isNew := c.dueAt == 0 && d.blocking.phase.Load() == phaseDue && !d.canKeepLeading() // the next tick deals with it
	removes := d.State != nil && d.Snapshots.newest.Load() != nil                       // the snapshot that was written for a peer
	return d.inBlockingSnapshot() || waits || isNew || removes
}
