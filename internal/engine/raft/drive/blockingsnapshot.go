package drive

import (
	"time"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// A state machine that does not support Freeze cannot apply entries while it writes a snapshot. This is a blocking snapshot. All
// members have the same log, so they would all reach the snapshot threshold together and the service would be unavailable.
// To prevent that, the leader schedules blocking snapshots by granting permits:
//
//   - A follower requests a permit. While it writes the snapshot, it still appends to its log so that entries can commit, and it
//     forwards reads to the leader (forwardreads.go). It releases the permit once it has applied the backlog.
//   - The leader waits for followers whose snapshots are due. It then transfers leadership to the member with the newest
//     snapshot, and requests a permit as a follower.
//   - During a blocking snapshot, a member declines leadership transfers, and campaigns only if no other member is elected.
//   - No permit is needed if the previous pause was short. If no pause has been measured yet, a follower goes first.
//   - During its turn, a member may only copy its state, and write the copy in the background. That pause is measured separately.
//
// Permits affect only availability, not safety. A member stops waiting when its log has grown too much; see isOverdue.
//
// Staggering the snapshot thresholds would not be enough, because the pauses overlap again at higher write rates.
//
// This file implements the event loop of the member that takes the snapshot, and Applier.captureInTurn its apply stage.
// permits.go implements the messages and the leader's scheduling.

// snapshotPhase is the progress of a blocking snapshot. These are the transitions:
//
//	from                     to           cause
//	idle                     due          onDemand
//	due                      draining     stepPermit: the leader has granted a permit
//	draining                 due          dropPermit
//	due, draining            starting     acquirePermit: the reads are served, or no permit is needed
//	due, draining, starting  idle         onDemand: the snapshot is no longer needed
//	idle to starting         writing      onPauseStarted; an expected short pause skips the phases between
//	writing                  catching up  onPauseEnded, after a long pause
//	writing                  idle         onPauseEnded, after a short one; or a copy without a permit has failed
//	catching up              idle         tickBlockingSnapshot
type snapshotPhase uint8

// The phases of a blocking snapshot, in order.
const (
	phaseIdle       snapshotPhase = iota // no snapshot is due
	phaseDue                             // a snapshot is due, and the member has no permit
	phaseDraining                        // the member has a permit, and is finishing the reads in progress
	phaseStarting                        // the snapshot task is queued
	phaseWriting                         // apply is paused, to write or to copy the state
	phaseCatchingUp                      // the member is applying the backlog
)

// blockingSnapshot is the state of a member's blocking snapshots.
//
// Invariant: only the event loop modifies it. The apply stage reports its progress with
// reportSnapshot. Other goroutines read the copy that enterPhase has published.
type blockingSnapshot struct {
	phase snapshotPhase
	// hasPermit is set in phaseStarting and phaseWriting if the snapshot has started with a permit.
	hasPermit bool
	// demand is the last one that the apply stage has reported.
	demand snapshotDemand
	// newest is the index of the last blocking snapshot since startup, or 0.
	newest uint64

	// writePause is the expected pause for writing the state, or 0 if it is unknown. copyPause is set
	// instead if the member expects to pause only for a copy.
	writePause, copyPause time.Duration
	// isMeasured is set if they are based on this member's own snapshots, and not on another's report.
	isMeasured bool
}

// snapshotDemand is the urgency of a blocking snapshot that has not started.
type snapshotDemand struct {
	isDue bool
	// isRequested is set if an operator or a follower is waiting for the snapshot.
	isRequested bool
	// intervals is the amount of log applied since the last snapshot, in snapshot intervals.
	intervals int64
}

// expectedPause returns how long the next snapshot should pause apply, or 0 if that is unknown.
func (s blockingSnapshot) expectedPause() time.Duration { return max(s.writePause, s.copyPause) }

// shortPause returns the longest pause that is not worth coordinating, because a leadership transfer may take just as long.
func (o *Options) shortPause() time.Duration { return o.ElectionTimeout() / 4 }

// isShortPause reports whether an expected pause is known, and needs no permit.
func (o *Options) isShortPause(pause time.Duration) bool { return pause != 0 && pause < o.shortPause() }

// enterPhase sets the phase, and publishes it together with the other fields.
func (d *Driver) enterPhase(phase snapshotPhase) {
	d.blocking.phase = phase
	d.blocking.hasPermit = d.blocking.hasPermit && (phase == phaseStarting || phase == phaseWriting)
	d.publishedSnapshot.Store(d.blocking)
}

// blockingSnapshot returns the state that the event loop has published. Any goroutine may call it.
func (g *Group) blockingSnapshot() blockingSnapshot {
	s, _ := g.publishedSnapshot.Load().(blockingSnapshot)
	return s
}

// BlockedBySnapshotFor returns how long a blocking snapshot has prevented this node from serving reads. It returns 0 if no
// blocking snapshot is in progress, or if the pause is expected to be short. The result is non-zero from shortly before the
// snapshot starts, so that reads are redirected in time, until the backlog is applied.
func (g *Group) BlockedBySnapshotFor() time.Duration {
	switch s := g.blockingSnapshot(); s.phase {
	case phaseDraining, phaseStarting:
		return 1
	case phaseWriting:
		paused := time.Duration(g.Applier.stalledTicks()) * g.Node.Tick
		if !g.Node.isShortPause(s.expectedPause()) || paused >= g.Node.shortPause() {
			return max(paused, 1)
		}
	case phaseCatchingUp:
		return s.expectedPause()
	}
	return 0
}

// HasSnapshotPermit reports whether a blocking snapshot has started with a permit. It starts without
// one if it is overdue, the pause is short, or no other member could serve requests.
func (g *Group) HasSnapshotPermit() bool { return g.blockingSnapshot().hasPermit }

// reportSnapshot runs report on the event loop. Reports run in order.
func (g *Group) reportSnapshot(report func(*Driver)) {
	g.Events.Post(Event{Kind: EventSnapshotReport, Do: func(*replica.Replica) { report(g.driver) }})
}

// onDemand schedules or cancels a snapshot that has not started. A snapshot from the leader, for
// example, can make it unnecessary.
func (d *Driver) onDemand(demand snapshotDemand) {
	d.blocking.demand = demand
	if !demand.isDue {
		d.enterPhase(phaseIdle)
		return
	}

	if d.blocking.phase == phaseIdle {
		d.enterPhase(phaseDue)
	}
	d.Wake(d.Node.ID()) // a leader may have quiesced while it deferred the snapshot
}

func (d *Driver) onPauseStarted() { d.enterPhase(phaseWriting) }

// onCopyFailed discards the expectation of a copy. Those of the others predict nothing for this member.
func (d *Driver) onCopyFailed() {
	d.blocking.copyPause, d.blocking.isMeasured = 0, true
	d.enterPhase(phaseWriting)
}

// onPauseEnded records for how long the snapshot at index has paused apply.
func (d *Driver) onPauseEnded(kind contract.ViewKind, pause time.Duration, index uint64) {
	s := &d.blocking
	s.newest, s.isMeasured = index, true
	if kind == contract.Copied {
		s.writePause, s.copyPause = 0, max(1, pause)
	} else {
		s.writePause, s.copyPause = max(1, pause), 0
	}

	if d.Node.isShortPause(s.expectedPause()) {
		d.enterPhase(phaseIdle)
		return
	}
	d.enterPhase(phaseCatchingUp)
	d.Wake(d.Node.ID())
}

// adoptEstimate uses the pause that another member has reported, until this one has measured its own.
func (d *Driver) adoptEstimate(m PermitMessage) {
	s := &d.blocking
	if hasEstimate := m.Duration != 0 || m.CopyDuration != 0; !hasEstimate || s.isMeasured {
		return
	}

	wasUnknown := s.expectedPause() == 0
	s.writePause, s.copyPause = time.Duration(m.Duration), time.Duration(m.CopyDuration)
	d.enterPhase(s.phase)
	if wasUnknown && s.phase == phaseDue {
		d.ApplyStage.Enqueue(Task{snapshotForPeer: true}) // the pause may be short enough to need no permit
	}
}

// A snapshot interval is Applier.snapshotEntries entries or Options.SnapshotBytes bytes, whichever is reached first. These
// constants are the number of intervals after which a member stops deferring its snapshot.
const (
	// intervalsUncoordinated applies to a member that has had no response from a leader for an election timeout, and to a
	// leader without a possible successor.
	intervalsUncoordinated = 2
	// intervalsLeading applies to a leader, which then transfers leadership. A value of 2 halves the number of transfers.
	intervalsLeading = 2
	// intervalsQueued applies to a member that is queued behind other members. It is large because under load the log can grow
	// by several intervals during each of their snapshots.
	intervalsQueued = 16
)

// catchUpTimeouts is the number of election timeouts for which a member may keep its permit while it applies the backlog.
// The limit is needed because its disk may be stalled.
const catchUpTimeouts = 10

// permitState is the event loop's state for the next blocking snapshot. Times are in ticks, and 0 means not yet.
type permitState struct {
	// dueAt is when the snapshot became due.
	dueAt int64
	// grantedAt is when the current permit was granted.
	grantedAt int64
	// respondedAt is when this member was last granted a permit or instructed to wait.
	respondedAt int64
	// transferredAt is when this member last started a leadership transfer.
	transferredAt int64
	// announced is true if permitRelease must be broadcast when the snapshot is finished.
	announced bool
	// delayReported is true once SnapshotDeferred has been emitted.
	delayReported bool
	// sentGoFirst is true once this leader has sent permitGoFirst.
	sentGoFirst bool
	// catchUpTo is the commit index when the snapshot was finished. phaseCatchingUp ends when it is applied.
	catchUpTo uint64
	// writtenAt is when catchUpTo was set.
	writtenAt int64
	// newestOf maps each member to the snapshot index in its last PermitMessage.
	newestOf map[uint64]uint64
	// peerDuration is the last nonzero PermitMessage.Duration. A leader that copies its own state has no other estimate of it.
	peerDuration int64
	// table is used only on the leader.
	table permitTable
}

// tickBlockingSnapshot advances the blocking snapshot through its phases.
func (d *Driver) tickBlockingSnapshot() {
	c, now := &d.permit, d.Node.Peers.Ticks()
	switch d.blocking.phase {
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
	case phaseStarting:
		d.renewPermit()
		d.forwardPendingReads()
		if d.DiskState != nil {
			d.Snapshots.requestForPeers() // retry, because a full disk may have prevented the preceding commit
		}
	case phaseWriting:
		d.renewPermit()
		d.forwardPendingReads()
		if d.IsLeader() && d.BlockedBySnapshotFor() != 0 { // a short pause would end before the transfer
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
		d.enterPhase(phaseIdle)
		d.releasePermit()
		d.ApplyStage.Enqueue(Task{}) // the next snapshot may be due already
	}
}

// releasePermit notifies the other members that this member is available again, and resets the permit state.
func (d *Driver) releasePermit() {
	c := &d.permit
	if c.dueAt == 0 && !c.announced {
		return
	}
	if c.announced {
		d.broadcastPermitMessage(permitRelease)
	}
	*c = permitState{newestOf: c.newestOf, peerDuration: c.peerDuration, table: c.table}
}

// acquirePermit runs on each tick while a snapshot is due. A follower requests a permit, drains its reads, and starts the
// snapshot. A leader first transfers leadership.
func (d *Driver) acquirePermit(now int64) {
	c := &d.permit
	leader := d.Leader.Load()
	switch {
	case d.Removal.NodeRemoved(), leader == d.Node.ID() && d.isOnlyVoter(): // waiting would not improve availability
		d.startBlockingSnapshot()
	case d.isOverdue(now):
		d.Logger.Warn("starting overdue blocking snapshot; apply is paused until it is written",
			"for", time.Duration(now-c.dueAt)*d.Node.Tick)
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
		// Serve pending reads first, because the snapshot would block them.
		drained := !d.core.HasRequestsInFlight() && d.Applier.pendingReads.count.Load() == 0
		if drained || now-c.grantedAt >= int64(d.Node.ElectionTicks) {
			d.blocking.hasPermit = true
			d.startBlockingSnapshot()
		}
	case leader != raft.None:
		d.sendPermitMessage(leader, permitRequest, d.Node.Clock.Now().Elapsed)
	}
	if !c.delayReported && now-c.dueAt >= int64(d.Node.ElectionTicks) && d.blocking.phase == phaseDue {
		c.delayReported = true
		d.Observer.Emit(Notification{Kind: SnapshotDeferred, Index: d.Applier.Applied(), Detail: d.deferralReason(now)})
	}
}

// dropPermit discards an unused permit. The member must request a new one.
func (d *Driver) dropPermit() {
	d.permit.grantedAt = 0
	if d.blocking.phase == phaseDraining {
		d.enterPhase(phaseDue)
	}
}

// startBlockingSnapshot queues the snapshot task. The apply stage continues in Applier.maybeSnapshot.
func (d *Driver) startBlockingSnapshot() {
	d.enterPhase(phaseStarting)
	d.ApplyStage.Enqueue(Task{snapshotForPeer: true})
}

// isOverdue reports whether the snapshot cannot wait for a permit any longer.
func (d *Driver) isOverdue(now int64) bool {
	c, demand, timeout := &d.permit, d.blocking.demand, int64(d.Node.ElectionTicks)
	if c.grantedAt != 0 && !d.IsLeader() {
		return false
	}
	isQueued := c.respondedAt != 0 && now-c.respondedAt < timeout
	blocksQuorum := demand.isRequested && d.quorumNeedsSnapshot() // the group is unavailable until the snapshot is sent
	if isQueued && !blocksQuorum {
		return demand.intervals >= intervalsQueued
	}
	waited := now - c.dueAt
	if demand.isRequested && waited >= 2*timeout {
		return true // a requested snapshot needs a time limit, because the log may never grow
	}
	return demand.intervals >= intervalsUncoordinated && waited >= timeout
}

// quorumNeedsSnapshot reports whether this node leads, and too few live voters can catch up from its log to form a quorum.
func (d *Driver) quorumNeedsSnapshot() bool {
	isNewLeader := d.Node.Peers.Ticks()-d.LeaderSince.Load() < int64(d.Node.ElectionTicks) // match indexes are not known yet
	if !d.IsLeader() || isNewLeader {
		return false
	}
	return !IsQuorum(d.core.Members(), func(id uint64) bool {
		if id == d.Node.ID() {
			return true
		}
		match, _ := d.core.MatchIndex(id)
		return d.Node.Peers.Alive(id) && match+1 >= d.RaftLog().FirstIndex()
	})
}

// canKeepLeading reports whether this node is the leader and may continue to defer its snapshot.
func (d *Driver) canKeepLeading() bool {
	demand := d.blocking.demand
	return d.IsLeader() && !demand.isRequested && demand.intervals < intervalsLeading && !d.isOnlyVoter()
}

func (d *Driver) isOnlyVoter() bool { return len(OtherVoters(d.core.Members(), d.Node.ID())) == 0 }

func (d *Driver) deferralReason(now int64) string {
	switch at := d.permit.respondedAt; {
	case at != 0 && now-at < int64(d.Node.ElectionTicks):
		return "waiting for other members to finish their snapshots"
	case d.IsLeader():
		return "no member is eligible for a leadership transfer"
	}
	return "no response from a leader"
}

// inBlockingSnapshot reports whether this node is draining reads for a blocking snapshot, writing it, or applying the
// backlog.
func (d *Driver) inBlockingSnapshot() bool {
	return d.blocking.phase >= phaseDraining
}

// isUnfitToLead reports whether the state machine is unavailable or outvoted.
func (d *Driver) isUnfitToLead() bool { return d.isStateUnavailable() || d.IsOutvoted() }

// isStateUnavailable reports whether a blocking snapshot or a rebuild is in progress.
func (d *Driver) isStateUnavailable() bool { return d.inBlockingSnapshot() || d.Rebuilder.IsActive() }

// skipsElection reports whether this node suspends its election timer because it is unfit to lead. The timer resumes
// once the group has had no leader for an election timeout.
func (d *Driver) skipsElection() bool {
	return d.isUnfitToLead() && !d.IsLeader() && (d.Leader.Load() != raft.None ||
		d.Node.Peers.Ticks()-d.LeaderSince.Load() < int64(d.Node.ElectionTicks))
}

// hasSnapshotWork reports whether the group needs ticks for a snapshot or a postponed commit, and so must not quiesce.
func (d *Driver) hasSnapshotWork() bool {
	c, timeout := &d.permit, int64(d.Node.ElectionTicks)
	isWaiting := c.dueAt != 0 && d.Node.Peers.Ticks()-max(c.dueAt, c.respondedAt) < 2*timeout+2
	isNew := c.dueAt == 0 && d.blocking.phase == phaseDue && !d.canKeepLeading() // not yet seen by a tick
	needsCleanup := d.DiskState != nil && d.Snapshots.newest.Load() != nil       // see dropSnapshot
	return d.isStateUnavailable() || isWaiting || isNew || needsCleanup || d.StateLacksSpace() || d.Applier.IsPaused()
}
