package drive

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// Driver runs the Ready loop of one group. It passes events to the core (replica.Replica, which wraps raft.RawNode), and
// dispatches each resulting Ready to the network, the log writer and the apply stage.
//
// Invariants:
//
//   - Once the group has started, only its event loop calls the core. Other goroutines use Group.Do.
//   - The driver requests a Ready only if the log writer can accept its append, so dispatching never blocks.
//   - A new term or configuration is published in View before the messages of the same Ready are sent.
type Driver struct {
	*Group
	loop *Loop
	// startedWith is the node's replica ID and WAL as of the last call of Start.
	startedWith *nodeLog
	// core is nil before the group starts and after it is removed.
	core *replica.Replica

	// retries holds the commands that are proposed again at the next tick, or when there is a new leader.
	retries []replica.Proposal
	// heldRetries counts the calls at the front of retries that takeRetries has left there.
	heldRetries int
	// proposedFormat is the highest format level whose activation is pending or has succeeded. A
	// failure resets it to 0.
	proposedFormat atomic.Int32
	// readProbeSent is true once the probe read has been submitted; see publishStatus.
	readProbeSent bool
	// deferrable is the value that was last passed to EventQueue.SetDeferrable.
	deferrable replica.Deferrable
	// lastStepError is used to avoid logging the same warning repeatedly.
	lastStepError error
	// onLeft is called when the group has been detached from the loop; see leave.
	onLeft func()

	// awakePosition is the group's index in Loop.awake plus one, or 0 if it is not in that list.
	awakePosition int
	// isBlocked and needsFlush are true while the group is in Loop.blocked and Loop.unflushed, respectively.
	isBlocked, needsFlush bool
	// isInNextRound is true while the group is in rounds.next.
	isInNextRound bool

	// idleTicks counts the ticks since the last activity.
	idleTicks int
	// quiescedAt is the tick at which the group last quiesced.
	quiescedAt int64
	// termSince is the tick at which the current term was first observed.
	termSince int64
	// lastLeaderTerm is the latest term in which this replica had a leader.
	lastLeaderTerm uint64

	// commitAtTick is the commit index at the last tick.
	commitAtTick uint64
	// abstainUntil is the tick until which the replica does not campaign; see stepDown.
	abstainUntil int64

	applyBacklog applyBacklog
	backoffs     transferBackoffs
	// transfers lists the callers that are waiting for a leadership transfer.
	transfers []transferWaiter
	// pins holds back log compaction for followers that are catching up from a snapshot.
	pins pins
	// blocking is the state of the blocking snapshots, and permit coordinates them with the other members.
	blocking blockingSnapshot
	permit   permitState
	// compactionLease is used only on the leader.
	compactionLease compactionLease
}

// NewDriver returns a driver that runs g on the event loop l.
func NewDriver(g *Group, l *Loop) *Driver {
	g.initParts()
	g.raftLog.Store(g.Node.WAL().Group(g.ID))
	g.NeedsVoterConfirmation.Store(g.HasEmptyLog())
	g.driver = &Driver{Group: g, loop: l}
	return g.driver
}

// Core returns the group's core, or nil if the group has not started. Only the event loop may call it.
func (d *Driver) Core() *replica.Replica { return d.core }

// Step passes a batch of events to the core, and then processes the resulting Readys.
func (d *Driver) Step(in *Input) {
	if d.IsDispatcher() {
		d.stepDispatcher(in)
		return
	}
	if in.start != nil {
		d.core = in.start
		d.markRunning()
		d.loop.addAwake(d)
	}
	for _, report := range in.snapshotReports {
		report(d.core)
	}
	if d.Failure() != nil {
		d.setDeferrable(replica.Deferrable{})
		d.failPendingOnStop(in)
		d.leave(in.onLeft)
		return
	}
	if d.core == nil {
		return // not started: no calls have been admitted, and raft tolerates lost messages
	}
	defer d.recover()
	// Queue commands and reads before stepping messages. If a message makes raft panic, failPendingOnStop then finds the calls
	// in the core and fails them.
	d.retries = append(d.retries, in.retries...)
	if len(in.calls) > 0 {
		d.propose(in.calls)
	}
	if len(in.reads) > 0 {
		d.core.Read(d.forwardReads(in.reads))
	}
	d.wakeOnActivity(in)
	d.handleAcks(in)
	for _, r := range in.messages {
		d.recordCandidate(r.m)
		if d.declinesTransfer(r.m) {
			continue
		}
		if admitted := d.Node.admitMessage(r.m); admitted {
			d.handleStepError(r, d.core.Step(r.from, r.m))
		}
	}
	for _, do := range in.funcs {
		do(d.core)
	}
	d.processReady()
	d.handleQuiesceRequests(in.quiesceRequests)
}

// propose queues commands in the core. The next Ready contains them as log entries on a leader, or in Ready.Forward on a
// follower.
//
// A leader first reserves disk space for each command. Group.Check only rejects commands early if the disk is already full; the
// reservation happens here because leadership may change while a command is queued.
func (d *Driver) propose(calls []replica.Proposal) {
	d.activateFormat()

	disk := &d.Node.Disk
	// Reserve space if this node may append the commands itself: as the leader, or after winning the current election. A candidate
	// with a full disk will transfer leadership and forward the commands, so do not reject them here.
	mayAppendAfterElection := d.Leader.Load() == 0 && !disk.RejectsWrites()
	mustReserve := d.IsLeader() || mayAppendAfterElection
	if !mustReserve {
		d.core.Propose(calls)
		return
	}
	accepted := calls[:0]
	for _, p := range calls {
		c := p.(*Call)
		if reserved := disk.Limit.reserve(c, disk.isExempt); reserved {
			accepted = append(accepted, p)
		} else {
			c.Claim() // lets Finish resubmit a session command whose earlier attempt has an unknown outcome
			c.Finish(Result{}, ErrDiskFull)
		}
	}
	d.core.Propose(accepted)
}

// handleAcks passes the acknowledgements from the log writer and the apply stage to the core.
func (d *Driver) handleAcks(in *Input) {
	for _, m := range in.acks {
		d.core.Ack(m)
	}
	if len(in.acks) > 0 {
		d.raftAppliedIndex.Store(d.core.AppliedUpTo())
	}
	// The core batches commands according to the latency of appends and applies, so it also needs their completion times.
	if in.appended > 0 {
		now := d.Node.Clock.Now()
		for range in.appended {
			d.core.Appended(now.Elapsed)
		}
	}
	if in.appliedAt != 0 {
		d.core.Applied(in.appliedAt)
	}
	if in.readsServed {
		d.core.ReadsServed()
	}
}

// processReady dispatches Readys until the core has no more, or the log writer's queue is full.
func (d *Driver) processReady() {
	d.core.SetBusy(d.loop.busy)
	d.core.SetWatched(d.Watched.Load())
	d.core.HoldCommands(d.loop.busy && !d.loop.rounds.starting)
	for d.gather(); d.core.HasReady() && d.Failure() == nil; d.gather() {
		if !d.loop.hasCapacity() {
			d.waitForCapacity()
			d.forwardQueued()
			break
		}
		now := d.Node.Clock.Now()
		timestamp := d.replicatedClock.Next(now)
		rd := d.core.Ready(timestamp, now.Elapsed)
		d.recordTimestamp(rd.Append, timestamp, now)
		d.dispatch(&rd, now)
		if d.core.HasDeferredMessages() {
			d.loop.scheduleFlush(d) // even if FlushWatched leaves nothing, because it counts the group as writing
			d.core.FlushWatched()
		}
	}
	if d.core.HasHeldCommands() {
		d.loop.joinNextRound(d)
	}
	// Publish which inputs need not wake the event loop, such as a follower's MsgAppResp for entries that are already committed.
	d.RedundantAckIndex.Store(d.core.RedundantAckIndex())
	d.setDeferrable(d.core.Deferrable())
}

// gather ends the leader's wait for returning clients, or schedules its end.
func (d *Driver) gather() {
	if !d.core.IsGathering() {
		return // without reading the clock
	}
	if wait := d.core.Gather(d.Node.Clock.Now().Elapsed); wait > 0 {
		d.Events.StepAfter(wait)
	}
}

// dispatch sends the messages of a Ready, and passes its committed entries to the apply stage and its new entries to the
// log writer. A leader thus replicates entries in parallel with its own fsync. Responses that require the fsync are part of
// rd.Append.
func (d *Driver) dispatch(rd *replica.Ready, now clocks.Moment) {
	d.publishStatus(rd.StatusChanged) // first, so that the published term is never older than a message already sent
	d.publishMembers(d.core)
	if d.CutOff.Load() {
		rd.Messages = slices.DeleteFunc(rd.Messages, assertsLeadership)
	}
	d.sendByPeer(rd.Messages, d.sendSnapshot)
	d.failChanges(rd.FailedConfChanges)
	if rd.Transferred != nil {
		d.finishTransfer(rd.Transferred)
	}
	if rd.Apply != nil || len(rd.Reads) > 0 {
		end := d.applyBacklog.add(rd.Apply)
		d.ApplyStage.Enqueue(Task{apply: rd.Apply, enqueuedAt: now, commandsEnd: end, Reads: rd.Reads}) // continues in Applier.Do
	}
	// Wake the log writer last: the Go scheduler runs the most recently woken goroutine first, and the fsync is the slowest
	// step.
	if rd.Append != nil {
		d.loop.persist(AppendRequest{Driver: d, Append: rd.Append}) // continues in Writer.Collect
	}
	d.failOrForward(rd, d.core.Status().Leader)
}

// failOrForward fails the commands that the core has dropped, and forwards a follower's commands to the leader.
func (d *Driver) failOrForward(rd *replica.Ready, leader uint64) {
	for _, lost := range rd.FailedCommands {
		d.finishFailed(lost)
	}
	if len(rd.Forward) > 0 {
		d.forward(leader, rd.Forward)
	}
}

// sendByPeer sends messages, and batches consecutive messages to the same peer. A MsgSnap is passed to snapshot instead.
// On the receiving node they arrive in Driver.Step.
func (g *Group) sendByPeer(messages []*pb.Message, snapshot func(to uint64, m *pb.Message)) {
	for i := 0; i < len(messages); {
		to, end := messages[i].GetTo(), i+1
		if messages[i].GetType() == pb.MsgSnap {
			snapshot(to, messages[i])
			i++
			continue
		}
		for end < len(messages) && messages[end].GetTo() == to && messages[end].GetType() != pb.MsgSnap {
			end++
		}
		g.Node.Network.SendRaft(to, g.ID, messages[i:end])
		i = end
	}
}

// setDeferrable declares which events the core cannot process yet, so that they do not wake the event loop.
func (d *Driver) setDeferrable(w replica.Deferrable) {
	if d.deferrable != w {
		d.deferrable = w
		d.Events.SetDeferrable(w)
	}
}

// ReplicatedTime returns the timestamp that this replica would assign to an entry at the given moment.
func (g *Group) ReplicatedTime(now clocks.Moment) int64 { return g.replicatedClock.Next(now) }

// recordTimestamp advances the group's replicated clock to the timestamp that this leader has assigned to new commands.
func (d *Driver) recordTimestamp(a *replica.Append, clock int64, at clocks.Moment) {
	if a == nil || len(a.Entries) == 0 || !d.IsLeader() {
		return
	}
	if e := a.Entries[len(a.Entries)-1]; e.GetType() == pb.EntryNormal && len(e.GetData()) > 0 {
		d.replicatedClock.Observe(clock, at)
	}
}

// tick advances the group by one tick. While the disk is stalled, a leader tries to transfer leadership, and a follower
// does not campaign.
func (d *Driver) tick(diskStalled bool) {
	if d.IsDispatcher() {
		d.tickDispatcher()
		return
	}
	if d.deferrable != (replica.Deferrable{}) || d.RedundantAckIndex.Load() != 0 {
		d.Events.Drain() // no event is deferred for longer than a tick
	}
	if d.core == nil || d.Failure() != nil {
		return
	}
	defer d.recover()
	d.measureCommitStall()
	d.tickBacklog()
	d.core.SetBacklog(uint64(d.ApplyBacklog() / d.Node.Tick))
	isLeader := d.IsLeader()
	if isLeader {
		d.transferIfUnhealthy(diskStalled)
	}
	switch {
	case d.Removal.NodeRemoved() && !d.Removal.isOnlySuspected():
		d.core.TickRemoved()
	case diskStalled && !isLeader, d.skipsElection(), d.abstains(), d.awaitsVotes():
		d.core.TickStalled()
	default:
		d.core.Tick()
	}
	if d.Removal.NodeRemoved() {
		d.failPendingOnRemoval()
	}
	if d.Node.Peers.Ticks()%int64(d.Node.ElectionTicks) == 0 || d.Applier.overdueWait.hasReads.Load() {
		d.Applier.scheduleSweep() // forwarded reads expire without a cancellation message, and so does overdueWait
	}
	d.tickBlockingSnapshot()
	d.tickPins()
	d.tickDiskState()
	d.tickRebuild()
	d.proposeRetries()
	// Remove canceled calls even if a leader is known. That leader may never respond: a learner may still follow a former
	// leader.
	withdrawn, reads := d.core.Sweep()
	finishAll(withdrawn, ErrNoLeader)
	failReads(reads, ErrNoLeader)
	d.processReady()
	d.tryQuiesce()
}

func (d *Driver) proposeRetries() {
	if calls := d.takeRetries(); len(calls) > 0 {
		d.propose(calls)
	}
}

// flush sends the core's deferred messages.
func (d *Driver) flush() {
	if d.core == nil || d.Failure() != nil {
		return
	}
	defer d.recover()
	d.core.Flush()
	d.processReady()
}

// publishStatus copies the core's status to View, and submits the probe read as soon as a leader is known.
func (d *Driver) publishStatus(changed bool) {
	s := d.core.Status()
	d.Commit.Store(s.Commit)
	if changed {
		d.publishLeader(&s)
	}
	if s.Leader != raft.None && !d.readProbeSent && !d.Removal.NodeRemoved() {
		if !IsMember(d.core.Members(), s.Leader) {
			return // raft would drop the response until the snapshot arrives, and the retry takes an election timeout
		}
		d.readProbeSent = true
		d.core.Read([]replica.Read{probe{}})
	}
}

// probe is an internal linearizable read that each group submits after startup. Once it is served, the group has caught up.
type probe struct{}

func (probe) Withdrawn() bool              { return false }
func (probe) Freshness() replica.Freshness { return replica.Freshness{} }

// publishLeader publishes a new leader, role or term.
func (d *Driver) publishLeader(s *replica.Status) {
	d.Role.Store(uint64(s.Role))
	if d.Term.Swap(s.Term) != s.Term {
		d.termSince = d.Node.Peers.Ticks()
	}
	if s.Leader != raft.None {
		d.lastLeaderTerm = s.Term
	}
	before := d.Leader.Load()
	if before != s.Leader {
		d.LeaderSince.Store(d.Node.Peers.Ticks()) // before Leader, so that a new leader is never read with the old time
		d.Leader.Store(s.Leader)
		if dispatcher := d.Node.dispatchers[d.ID]; dispatcher != nil {
			dispatcher.Events.Post(Event{Kind: EventStep})
		}
		if s.Leader != raft.None {
			d.Node.expireForwards()
			d.activateFormat()
			d.proposeRetries()
		}
		if s.Leader == d.Node.ID() && d.Node.IsShard(d.ID) {
			d.Node.GossipSoon()
		}
	}
	if s.Leader == raft.None && before != raft.None && before != d.Node.ID() {
		d.loop.queueWake(before, d.ID) // the old leader may be quiesced, and a learner starts no election that would wake it
	}
	if before != s.Leader || s.Leader == d.Node.ID() {
		d.Logger.Info("leader changed", "leader", s.Leader, "term", s.Term, "role", RoleName(s.Role))
		d.Observer.Emit(Notification{Kind: LeaderChanged, Peer: s.Leader, Term: s.Term, Index: s.Commit})
	}
	if s.Leader != raft.None {
		d.Removal.clearEvidence() // a leader still treats this node as a member
	}
}

// RoleName returns the name of a role in logs and in the status.
func RoleName(s raft.StateType) string {
	switch s {
	case raft.StateLeader:
		return "leader"
	case raft.StateCandidate, raft.StatePreCandidate:
		return "candidate"
	}
	return "follower"
}

// waitForCapacity schedules resume to run when the log writer's queue has capacity again.
func (d *Driver) waitForCapacity() {
	if !d.isBlocked {
		d.isBlocked = true
		d.loop.blocked = append(d.loop.blocked, d)
	}
}

// forwardQueued forwards queued commands to the leader without requesting a Ready. It is used while the log writer's queue is
// full, which can last as long as the disk is stalled or full.
func (d *Driver) forwardQueued() {
	rd, leader := d.core.TakeForwards()
	d.failOrForward(&rd, leader)
}

// resume continues the work that had stopped because the log writer's queue was full.
func (d *Driver) resume() {
	d.isBlocked = false
	if d.onLeft != nil {
		d.leave(nil)
		return
	}
	if d.core == nil {
		return // the group was removed while it was blocked
	}
	defer d.recover()
	d.processReady()
}

// handleStepError stops the group if the core has detected a fatal error. Otherwise it logs the rejected message as a
// warning, or at debug level if the error is a repeat.
func (d *Driver) handleStepError(r peerMessage, err error) {
	if err == nil {
		return
	}
	if fault := d.core.Status().Fault; fault != nil {
		if errors.Is(fault, replica.ErrLogLost) {
			fault = d.Node.Retire(d.ID, fault)
		}
		d.Fail(fault)
		return
	}
	level := slog.LevelDebug
	if d.lastStepError == nil || d.lastStepError.Error() != err.Error() {
		level = slog.LevelWarn
	}
	d.lastStepError = err
	d.Logger.Log(context.Background(), level, "message dropped", "from", r.from, "error", err)
}

// recover is deferred by the driver's entry points, so that a panic on the event loop stops only this group.
func (d *Driver) recover() {
	v := recover()
	if err, _ := v.(error); errors.Is(err, errUnreadable) {
		d.Fail(err)
	} else if v != nil {
		d.logPanic("event loop", v)
		d.Fail(fmt.Errorf("panic in the event loop: %v", v))
	}
}

// PeerDisconnected reports a peer as unreachable to raft. It also stops forwarding reads to the peer.
func (d *Driver) PeerDisconnected(peer uint64) {
	d.readForwardTarget.CompareAndSwap(peer, raft.None)
	if !d.IsLeader() && d.Leader.Load() != peer {
		return
	}
	d.Do(func(r *replica.Replica) {
		r.Unreachable(peer)
		d.markPeerLost(peer)
	})
}
