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
//     and sends its reads to the leader (passreads.go). It releases the permit when it has applied what was committed meanwhile.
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

// standstill is the state that the apply stage and the event loop of a group share. The apply stage says that a snapshot is due
// (mayStandStill), the event loop decides when it may be written (tickStandstill), and the apply stage writes it.
type standstill struct {
	phase atomic.Uint32 // one of the phases below
	// budgets is how many budgets of the log were applied since the last snapshot: see budgetsAlone.
	budgets     atomic.Int64
	requested   atomic.Bool   // an operator, or a peer without a log, waits for the snapshot
	unpermitted atomic.Bool   // the snapshot is written without a permit
	newest      atomic.Uint64 // index of the last snapshot written in a standstill since the start; 0 = none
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
	return SnapshotStats{time.Duration(g.standstill.total.Load()), time.Duration(g.standstill.took.Load())}
}

// BlockedBySnapshotFor returns how long the state machine has been writing a snapshot, or catching up after one. Meanwhile this node
// answers no read from its own state. It returns 0 outside a standstill, and during one that is known to be short. The time
// begins a moment before the state machine writes, so that reads go elsewhere in time.
func (g *Group) BlockedBySnapshotFor() time.Duration {
	s := &g.standstill
	switch s.phase.Load() {
	case phaseDraining, phaseStarting:
		return 1
	case phaseWriting:
		if stands := time.Duration(g.Applier.busyFor()) * g.Node.Tick; !g.isShort() || stands >= g.Node.shortStandstill() {
			return max(stands, 1)
		}
	case phaseCatchingUp:
		return time.Duration(s.duration.Load())
	}
	return 0
}

// WritesWithoutPermit reports whether the state machine writes a snapshot without a permit: because the snapshot is overdue, the
// standstill is short, or no other member could serve meanwhile.
func (g *Group) WritesWithoutPermit() bool { return g.standstill.unpermitted.Load() }

// shortStandstill is how long the whole service may stop: a transfer of the leadership may take as long.
func (o *Options) shortStandstill() time.Duration { return o.ElectionTimeout() / 4 }

// isShort reports whether the last standstill was so short that the next one needs no permit.
func (g *Group) isShort() bool {
	lasts := time.Duration(g.standstill.duration.Load())
	return lasts != 0 && lasts < g.Node.shortStandstill()
}

// mayStandStill reports whether the state machine may write a snapshot now. If not, it tells the event loop that a snapshot is
// due.
func (a *Applier) mayStandStill(requested bool) bool {
	g, s := a.group, &a.group.standstill
	if s.phase.CompareAndSwap(phaseStarting, phaseWriting) {
		return true
	}
	alone := slices.Equal(AllIDs(a.Membership().State), []uint64{g.Node.ID()})
	switch phase := s.phase.Load(); {
	case phase == phaseCatchingUp:
		return false // the event loop wakes the apply stage when this phase ends
	case alone || g.isShort():
		s.unpermitted.Store(true)
		s.phase.Store(phaseWriting)
		return true
	}
	o := &g.Node.Options
	s.budgets.Store(max(int64(a.entriesSince/max(1, o.SnapshotEntries)), a.bytesSince/max(1, o.SnapshotBytes)))
	s.requested.Store(requested)
	if s.phase.CompareAndSwap(phaseIdle, phaseDue) {
		g.Wake(g.Node.ID())
	}
	return false
}

// cancel ends a standstill that has not begun. It is not needed when the leader has sent a snapshot meanwhile, or the state
// machine can be frozen now.
func (s *standstill) cancel() {
	for _, phase := range []uint32{phaseDue, phaseDraining, phaseStarting} {
		s.phase.CompareAndSwap(phase, phaseIdle)
	}
}

// endStandstill notes that the state machine has written a snapshot, and for how long nothing was applied.
func (a *Applier) endStandstill(stood time.Duration) {
	g, s := a.group, &a.group.standstill
	// The clock counts the time for which the machine was suspended, and ticks do not.
	lasts := min(stood, time.Duration(a.busyFor()+1)*g.Node.Tick)
	s.duration.Store(max(1, int64(lasts)))
	s.measured.Store(true)
	s.newest.Store(a.Applied())
	s.unpermitted.Store(false)
	if g.isShort() {
		s.phase.Store(phaseIdle)
		return
	}
	s.phase.Store(phaseCatchingUp)
	g.Wake(g.Node.ID())
}

// A budget is how much may be applied between two snapshots: Options.SnapshotEntries or SnapshotBytes, whichever is used up first.
// These constants say after how many budgets a member stops waiting.
const (
	// budgetsAlone holds for a member that has had no answer from a leader for an election timeout, and for a leader that no
	// other member can take over from.
	budgetsAlone = 2
	// budgetsLeading is when a leader hands over: so the leadership moves half as often as snapshots are due.
	budgetsLeading = 2
	// budgetsInTurn holds for a member that waits for other members. Under load the log may grow by several budgets during each
	// of their standstills, and a member that did not wait would stop the service.
	budgetsInTurn = 16
)

// catchUpTimeouts is for how many election timeouts at most a member keeps its permit to catch up: its disk may hang.
const catchUpTimeouts = 10

// permitState is what the event loop knows about the next standstill of this member, and about the other members. Times are ticks.
type permitState struct {
	dueAt         int64             // when the snapshot became due; 0 = none is due
	grantedAt     int64             // when the permit came; 0 = the member has none
	answeredAt    int64             // when the member last learned that it has a permit, or that another member comes first
	transferredAt int64             // when the member last began to transfer its leadership
	announced     bool              // other members know of the standstill, and must be told of its end
	delayReported bool              // SnapshotDeferred was emitted
	sentGoFirst   bool              // as the leader, the member has asked a follower to write first
	catchUpTo     uint64            // the standstill ends when this index is applied; 0 = not known yet
	writtenAt     int64             // when catchUpTo was set
	newestOf      map[uint64]uint64 // by member that has sent a note: the index of its last snapshot
	table         permitTable       // used while the member leads
}

// tickStandstill moves the standstill through its phases. It runs in each tick of the group.
func (d *Driver) tickStandstill() {
	c, s, now := &d.permit, &d.standstill, d.Node.Peers.Ticks()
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
			c.dueAt, c.answeredAt = max(1, now), 0
		}
		d.seekPermit(now)
	case phaseStarting, phaseWriting:
		d.renewPermit()
		d.passWaiting()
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
		d.Env.Apply(Task{}) // the next snapshot may be due already
	}
}

// releasePermit tells the other members that this one applies entries again.
func (d *Driver) releasePermit() {
	c := &d.permit
	if c.dueAt == 0 && !c.announced {
		return
	}
	if c.announced {
		d.broadcastPermitNote(permitRelease)
	}
	*c = permitState{newestOf: c.newestOf, table: c.table}
}

// seekPermit asks for a permit for a snapshot that is due, and starts the standstill when it may.
func (d *Driver) seekPermit(now int64) {
	c := &d.permit
	leader := d.Leader.Load()
	switch {
	case d.NodeRemoved() || leader == d.Node.ID() && d.isOnlyVoter(): // no other member could go on meanwhile
		d.standstill.unpermitted.Store(true)
		d.startStandstill()
	case d.isOverdue(now):
		d.Log.Warn("a snapshot cannot be put off any longer: nothing is applied here while it is written",
			"for", time.Duration(now-c.dueAt)*d.Node.Tick)
		d.standstill.unpermitted.Store(true)
		d.startStandstill()
	case leader == d.Node.ID():
		d.dropPermit()
		d.transferForSnapshot(now)
	case c.grantedAt != 0 && now-c.answeredAt >= int64(d.Node.ElectionTicks)/2:
		d.dropPermit() // the leader may have given it to another member
		d.broadcastPermitNote(permitRelease)
	case c.grantedAt != 0:
		d.renewPermit()
		d.passWaiting()
		// Calls that only this node can answer would wait for the snapshot, so they go first.
		if !d.core.HasUnservedReads() && d.Applier.parked.count.Load() == 0 || now-c.grantedAt >= int64(d.Node.ElectionTicks) {
			d.startStandstill()
		}
	case leader != raft.None:
		d.sendPermitNote(leader, permitRequest, d.Node.Clock.Now().Elapsed)
	}
	if !c.delayReported && now-c.dueAt >= int64(d.Node.ElectionTicks) && d.standstill.phase.Load() == phaseDue {
		c.delayReported = true
		d.Env.Emit(Notification{Kind: SnapshotDeferred, Index: d.Applier.Applied(), Detail: d.whyPutOff(now)})
	}
}

// dropPermit forgets a permit that was not used. The member has to ask again.
func (d *Driver) dropPermit() {
	d.permit.grantedAt = 0
	d.standstill.phase.CompareAndSwap(phaseDraining, phaseDue)
}

// startStandstill has the apply stage write the snapshot.
func (d *Driver) startStandstill() {
	s := &d.standstill
	if s.phase.CompareAndSwap(phaseDraining, phaseStarting) || s.phase.CompareAndSwap(phaseDue, phaseStarting) {
		d.Env.Apply(Task{snapshot: true})
	}
}

// isOverdue reports whether the snapshot cannot wait for a permit any longer.
func (d *Driver) isOverdue(now int64) bool {
	c, s, timeout := &d.permit, &d.standstill, int64(d.Node.ElectionTicks)
	switch {
	case c.grantedAt != 0 && !d.IsLeader():
		return false
	case s.requested.Load() && d.quorumNeedsSnapshot(): // nothing commits meanwhile, so taking turns keeps nothing available
	case c.answeredAt != 0 && now-c.answeredAt < timeout:
		return s.budgets.Load() >= budgetsInTurn
	}
	// A peer without a log, or an operator, cannot wait until more was applied: that may take for ever.
	waited := now - c.dueAt
	return s.budgets.Load() >= budgetsAlone && waited >= timeout || s.requested.Load() && waited >= 2*timeout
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
	s := &d.standstill
	return d.IsLeader() && !s.requested.Load() && s.budgets.Load() < budgetsLeading && !d.isOnlyVoter()
}

func (d *Driver) isOnlyVoter() bool { return len(OtherVoters(d.core.Members(), d.Node.ID())) == 0 }

func (d *Driver) whyPutOff(now int64) string {
	switch answered := d.permit.answeredAt; {
	case answered != 0 && now-answered < int64(d.Node.ElectionTicks):
		return "other members write theirs first"
	case d.IsLeader():
		return "no other member can take the leadership over"
	}
	return "no leader answers"
}

// inStandstill reports whether the state machine of this node writes a snapshot, or will do so in a moment.
func (d *Driver) inStandstill() bool {
	return d.standstill.phase.Load() >= phaseDraining
}

// skipsElection reports whether this node leaves an election to the others because its state machine writes a snapshot. It does
// so for an election timeout after it has lost its leader.
func (d *Driver) skipsElection() bool {
	return d.inStandstill() && !d.IsLeader() && (d.Leader.Load() != raft.None ||
		d.Node.Peers.Ticks()-d.LeaderSince.Load() < int64(d.Node.ElectionTicks))
}

// hasStandstillWork reports whether the group needs ticks for a snapshot, and so must not quiesce.
func (d *Driver) hasStandstillWork() bool {
	c, timeout := &d.permit, int64(d.Node.ElectionTicks)
	waits := c.dueAt != 0 && d.Node.Peers.Ticks()-max(c.dueAt, c.answeredAt) < 2*timeout+2
	isNew := c.dueAt == 0 && d.standstill.phase.Load() == phaseDue && !d.canKeepLeading() // the next tick deals with it
	removes := d.State != nil && d.Snapshots.newest.Load() != nil                         // the snapshot that was written for a peer
	return d.inStandstill() || waits || isNew || removes
}
