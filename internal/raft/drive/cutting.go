package drive

import (
	"time"

	"go.etcd.io/raft/v3"
)

// A state machine that cannot be frozen applies nothing while it writes a snapshot. All members have the same log, so all
// would be due at the same entry and the service would stand still. Instead they take turns:
//
//   - A follower asks the leader for a permit. While it has one its log goes on, so that the leader can commit, and its reads go
//     to the leader. It gives the permit back when it has applied what was committed meanwhile.
//   - A leader puts its own off for longer, until the followers that are due have written theirs. Then it hands the leadership
//     over, to the member whose snapshot is the newest, so that this one will not be due soon, and asks as a follower.
//   - While a member writes, it takes no leadership, and it stands for election only if no other member is elected.
//   - If the last standstill was short, members do not take turns. If no member has measured one yet, a follower writes first.
//
// How long a cut may be put off is bounded by the log: see isOverdue. Earlier releases ignore the notices, and cut as soon as
// they are due.

// How often the budget of the log may be applied before a snapshot is cut without a permit: the budget is
// Options.SnapshotEntries or SnapshotBytes, whatever is used up first.
const (
	// budgetsAlone holds for a member that has had no answer from a leader for an election timeout, and for a leader that no
	// other member can take over from.
	budgetsAlone = 2
	// budgetsLeading is when a leader hands over: so the leadership moves half as often as snapshots are due.
	budgetsLeading = 2
	// budgetsInTurn holds for a member that waits for others to write theirs. With many commands the log may get several
	// budgets longer during each, and a member that does not wait would have the service stand still.
	budgetsInTurn = 16
)

// catchUpTimeouts is for how many election timeouts a member keeps its permit to catch up: its disk may hang.
const catchUpTimeouts = 10

// permitState is what the event loop of a group knows of the next snapshot during which this node applies nothing, and of those of
// the other members. Times are ticks.
type permitState struct {
	dueAt         int64             // since when it is; 0 = it is not
	grantedAt     int64             // since when there is a permit for it; 0 = there is none
	answeredAt    int64             // when it was last known that another member comes first
	transferredAt int64             // when the leadership was to be handed over last
	announced     bool              // others know of it, and must hear of its end
	delayReported bool              // that it is put off
	sentGoFirst   bool              // another member, to write one first
	catchUpTo     uint64            // what has to be applied for the standstill to be over; 0 = not known yet
	writtenAt     int64             // since when catchUpTo is known
	newestOf      map[uint64]uint64 // by member that has told: its last one
	table         permitTable
}

// tickStandstill runs in each tick of the group.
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
		case d.Leads() && d.StandstillFor() != 0: // 0 = it is over sooner than another member leads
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
		d.Env.Apply(Task{}) // the next one may be due already
	}
}

// releasePermit tells the others that this node applies entries again.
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

// seekPermit has a snapshot that is due cut when its time has come.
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
		// What it has to answer itself would wait for the snapshot.
		if !d.core.HasUnanswered() && d.Applier.parked.count.Load() == 0 || now-c.grantedAt >= int64(d.Node.ElectionTicks) {
			d.startStandstill()
		}
	case leader != raft.None:
		d.sendPermitNote(leader, permitRequest, d.Node.Clock.Now().Elapsed)
	}
	if !c.delayReported && now-c.dueAt >= int64(d.Node.ElectionTicks) && d.standstill.phase.Load() == phaseDue {
		c.delayReported = true
		d.Env.Emit(Event{Kind: SnapshotPutOff, Index: d.Applier.Applied(), Detail: d.whyPutOff(now)})
	}
}

// dropPermit has the group seek another permit.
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

// isOverdue reports whether a snapshot is cut without a permit.
func (d *Driver) isOverdue(now int64) bool {
	c, s, timeout := &d.permit, &d.standstill, int64(d.Node.ElectionTicks)
	switch {
	case c.grantedAt != 0 && !d.Leads():
		return false
	case c.answeredAt != 0 && now-c.answeredAt < timeout:
		return s.budgets.Load() >= budgetsInTurn
	}
	// A peer without a log, or an operator, cannot wait until more was applied: that may take for ever.
	waited := now - c.dueAt
	return s.budgets.Load() >= budgetsAlone && waited >= timeout || s.requested.Load() && waited >= 2*timeout
}

// canKeepLeading reports whether this node leads, and its snapshot is due and not urgent.
func (d *Driver) canKeepLeading() bool {
	s := &d.standstill
	return d.Leads() && !s.requested.Load() && s.budgets.Load() < budgetsLeading && !d.isOnlyVoter()
}

func (d *Driver) isOnlyVoter() bool { return len(OtherVoters(d.core.Members(), d.Node.ID())) == 0 }

func (d *Driver) whyPutOff(now int64) string {
	switch answered := d.permit.answeredAt; {
	case answered != 0 && now-answered < int64(d.Node.ElectionTicks):
		return "other members write theirs first"
	case d.Leads():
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
	return d.inStandstill() && !d.Leads() && (d.Leader.Load() != raft.None ||
		d.Node.Peers.Ticks()-d.LeaderSince.Load() < int64(d.Node.ElectionTicks))
}

// hasStandstillWork reports whether the group has something to do for a snapshot, and must not quiesce.
func (d *Driver) hasStandstillWork() bool {
	c, timeout := &d.permit, int64(d.Node.ElectionTicks)
	waits := c.dueAt != 0 && d.Node.Peers.Ticks()-max(c.dueAt, c.answeredAt) < 2*timeout+2
	isNew := c.dueAt == 0 && d.standstill.phase.Load() == phaseDue && !d.canKeepLeading() // the next tick deals with it
	removes := d.State != nil && d.Snapshots.newest.Load() != nil                         // the one that was written for a peer
	return d.inStandstill() || waits || isNew || removes
}
