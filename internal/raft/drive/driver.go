package drive

import (
	"context"
	"errors"
	"log/slog"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/internal/raft/replica"
)

// Driver calls the core of one group: it feeds the core its input, and hands the core's effects to the other stages.
// Only the group's event loop uses it.
type Driver struct {
	*Group
	loop    *Loop
	replica *localReplica    // that of the node when Start was called last
	core    *replica.Replica // nil before the group has begun, and after it was removed

	retries       []replica.Proposal // go to the core again at the next tick
	probing       bool               // the first read of this core was started: see observe
	waits         replica.Waits      // as last passed to the inbox
	lastStepError error              // why the core last refused a message
	onLeft        func()             // called when the group has left the loop: see leave

	// Which lists of the loop the group is in.
	awakePosition         int // position in Loop.awake, from 1; 0 = gets no ticks
	isBlocked, needsFlush bool

	idleTicks      int    // ticks for which nothing was asked of the group
	quiescedAt     int64  // as Peers.Ticks
	termSince      int64  // as Peers.Ticks
	lastLeaderTerm uint64 // the last term whose leader this replica has known

	backoffs  transferBackoffs
	transfers []transferWaiter // of the leadership
	pins      pins             // snapshots that peers are being brought up to
	permit    permitState
}

// NewDriver makes the driver of a group that belongs to an event loop.
func NewDriver(g *Group, l *Loop) *Driver {
	g.wal.Store(g.Node.Wal().Group(g.ID))
	g.New.Store(g.IsNew())
	return &Driver{Group: g, loop: l}
}

// Core returns the core of the group, which belongs to the event loop; nil before the group has begun.
func (d *Driver) Core() *replica.Replica { return d.core }

// Step feeds the input to the core, and hands the resulting effects to the other stages.
func (d *Driver) Step(in *Input) {
	if in.start != nil {
		d.core = in.start
		d.markRunning()
		d.loop.addAwake(d)
	}
	if d.Failure() != nil {
		d.setWaitReason(replica.Waits{})
		d.failPendingOnStop(in)
		d.leave(in.onLeft)
		return
	}
	if d.core == nil {
		return // a group that has not begun has admitted nothing, and messages are sent again
	}
	defer d.recover()
	// Commands and reads go first, because the core only queues them. If a message then makes raft panic, they are
	// found in the core and can be failed.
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
		if !d.declinesTransfer(r.m) && !d.Node.dropsAppend(r.m) {
			d.handleStepError(r, d.core.Step(r.from, r.m))
		}
	}
	for _, event := range in.funcs {
		event(d.core)
	}
	d.processReady()
	d.handleQuiesceRequests(in.quiesceRequests)
}

// propose passes commands to the core, and rejects those that exceed the SpaceLimit. Admission is too early for this check:
// a command may wait there, or be retried after this node has become the leader.
func (d *Driver) propose(calls []replica.Proposal) {
	disk := &d.Node.Disk
	// During an election the core queues commands, and appends them if it wins. A node that already rejects commands does not keep
	// the leadership, so it must still be able to forward them.
	mayWin := d.Leader.Load() == 0 && !disk.RejectsWrites()
	if !d.IsLeader() && !mayWin {
		d.core.Propose(calls)
		return
	}
	accepted := calls[:0]
	for _, p := range calls {
		if c := p.(*Call); disk.Limit.reserve(c) {
			accepted = append(accepted, p)
		} else {
			c.Claim() // only a claimed call of a session is resubmitted if an earlier attempt may have been applied
			c.Finish(Result{}, ErrDiskFull)
		}
	}
	d.core.Propose(accepted)
}

// handleAcks tells the core what was stored, applied and answered.
func (d *Driver) handleAcks(in *Input) {
	for _, m := range in.acks {
		d.core.Ack(m)
	}
	if len(in.acks) > 0 {
		d.compactable.Store(d.core.AppliedUpTo())
	}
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

// processReady hands the core's effects to the stages for as long as there are any and the Ready channel has room.
func (d *Driver) processReady() {
	d.core.SetBusy(d.loop.busy)
	for d.core.HasReady() && d.Failure() == nil {
		if !d.loop.hasCapacity() {
			d.waitForCapacity()
			d.forwardQueued()
			break
		}
		now := d.Node.Clock.Now()
		clock := d.time.Next(now)
		rd := d.core.Ready(clock, now.Elapsed)
		d.recordTimestamp(rd.Append, clock, now)
		d.dispatch(&rd, now)
	}
	if d.core.Holding() {
		d.loop.scheduleFlush(d)
	}
	d.Settled.Store(d.core.Settled())
	d.setWaitReason(d.core.Waits())
}

// dispatch gives each part of a Ready to its stage.
func (d *Driver) dispatch(rd *replica.Ready, now clocks.Moment) {
	d.publishStatus(rd.Changed) // first: a peer that asks for the term must not hear an older one
	d.publishMembers(d.core)
	d.send(rd.Messages)
	d.failChanges(rd.Changes)
	if rd.Transferred != nil {
		d.finishTransfer(rd.Transferred)
	}
	if rd.Apply != nil || len(rd.Reads) > 0 {
		d.ApplyStage.Enqueue(Task{apply: rd.Apply, enqueuedAt: now, Reads: rd.Reads})
	}
	// Wake the log writer last, because the goroutine that is woken last runs first, and the disk takes longest.
	if rd.Append != nil {
		d.loop.persist(Ready{Driver: d, Append: rd.Append})
	}
	d.failOrForward(rd, d.core.Status().Leader)
}

// failOrForward fails the lost commands of a Ready, and forwards its commands for the leader.
func (d *Driver) failOrForward(rd *replica.Ready, leader uint64) {
	for _, lost := range rd.Lost {
		d.finishLost(lost)
	}
	if len(rd.Forward) > 0 {
		d.forward(leader, rd.Forward)
	}
}

// send gives messages to the network.
func (d *Driver) send(messages []*pb.Message) { d.sendByPeer(messages, d.sendSnapshot) }

// sendByPeer gives messages to the network, consecutive ones for the same peer in one call. It passes each MsgSnap to
// snapshot instead.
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

// setWaitReason tells the inbox which input the core cannot act on now.
func (d *Driver) setWaitReason(w replica.Waits) {
	if d.waits != w {
		d.waits = w
		d.Events.SetWaits(w)
	}
}

// recordTimestamp records the timestamp that this leader has given to new entries, if the last of them has commands.
func (d *Driver) recordTimestamp(a *replica.Append, clock int64, at clocks.Moment) {
	if a == nil || len(a.Entries) == 0 || !d.IsLeader() {
		return
	}
	if e := a.Entries[len(a.Entries)-1]; e.GetType() == pb.EntryNormal && len(e.GetData()) > 0 {
		d.time.Observe(clock, at)
	}
}

// tick runs once for each tick of the clock. While the disk hangs, a leader transfers its leadership, and any other
// replica gives raft no ticks, so that it starts no election.
func (d *Driver) tick(diskHung bool) {
	if d.waits != (replica.Waits{}) || d.Settled.Load() != 0 {
		d.Events.Drain() // nothing is deferred for longer than a tick
	}
	if d.core == nil || d.Failure() != nil {
		return
	}
	defer d.recover()
	leads := d.IsLeader()
	if leads {
		d.transferIfUnhealthy(diskHung)
	}
	switch {
	case d.NodeRemoved() && !d.removalOnlySuspected():
		d.core.TickRemoved()
	case diskHung && !leads || d.skipsElection() || d.awaitsVotes():
		d.core.TickStalled()
	default:
		d.core.Tick()
	}
	if d.NodeRemoved() {
		d.failPendingOnRemoval()
	}
	if d.Node.Peers.Ticks()%int64(d.Node.ElectionTicks) == 0 {
		d.Applier.scheduleSweep() // a node that gives up its forwarded reads sends no word of that
	}
	d.tickBlockingSnapshot()
	d.tickPins()
	d.tickState()
	if calls := d.retries; len(calls) > 0 {
		d.retries = nil
		d.propose(calls)
	}
	// Sweep even if a leader is known, because that leader may not answer: a learner may still follow a former leader.
	withdrawn, reads := d.core.Sweep()
	finishAll(withdrawn, ErrNoLeader)
	for _, r := range reads {
		finishRead(r, ErrNoLeader)
	}
	d.processReady()
	d.tryQuiesce()
}

// flush has the core send its deferred messages.
func (d *Driver) flush() {
	if d.core == nil || d.Failure() != nil {
		return
	}
	defer d.recover()
	d.core.Flush()
	d.processReady()
}

// publishStatus publishes the core's state, and starts the core's first read as soon as there is a leader.
func (d *Driver) publishStatus(changed bool) {
	s := d.core.Status()
	d.Commit.Store(s.Commit)
	if changed {
		d.publishLeader(&s)
	}
	if s.Leader != raft.None && !d.probing && !d.NodeRemoved() {
		// The first linearizable read proves that the group has caught up.
		d.probing = true
		d.core.Read([]replica.Read{probe{}})
	}
}

// probe is the node's own first read of a group.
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
		d.LeaderSince.Store(d.Node.Peers.Ticks()) // first, so that no reader sees the new leader with the old time
		d.Leader.Store(s.Leader)
		if s.Leader != raft.None {
			d.Node.expireForwards()
		}
	}
	if s.Leader == raft.None && before != raft.None && before != d.Node.ID() {
		d.loop.queueWake(before, d.ID) // the old leader may be quiesced, and a learner starts no election that would wake it
	}
	if before != s.Leader || s.Leader == d.Node.ID() {
		d.Log.Info("leader changed", "leader", s.Leader, "term", s.Term, "role", RoleName(s.Role))
		d.Observer.Emit(Notification{Kind: LeaderChanged, Peer: s.Leader, Term: s.Term, Index: s.Commit})
	}
	if s.Leader != raft.None {
		d.removal.Store(nil) // another node counts this one as a member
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

// waitForCapacity schedules a call of resume for when the Ready channel has room again.
func (d *Driver) waitForCapacity() {
	if !d.isBlocked {
		d.isBlocked = true
		d.loop.blocked = append(d.loop.blocked, d)
	}
}

// forwardQueued forwards the queued commands to the leader while the Ready channel is full. Forwarding needs no room there,
// and the channel may stay full for as long as the disk hangs or is full.
func (d *Driver) forwardQueued() {
	rd, leader := d.core.Redirect()
	d.failOrForward(&rd, leader)
}

// resume continues the work that had stopped because the Ready channel was full.
func (d *Driver) resume() {
	d.isBlocked = false
	if d.onLeft != nil {
		d.leave(nil)
		return
	}
	if d.core == nil {
		return // the group has left meanwhile
	}
	defer d.recover()
	d.processReady()
}

// handleStepError fails the group if the core has found a fault. Otherwise it logs the refused message: as a warning,
// or at debug level if the error is the same as the previous one.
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
	d.Log.Log(context.Background(), level, "message dropped", "from", r.from, "error", err)
}

// recover is deferred by the driver's entry points, so that a panic on the event loop stops only this group.
func (d *Driver) recover() {
	if v := recover(); v != nil {
		d.failAfterPanic("event loop", v)
	}
}

// PeerDisconnected says that something that was sent to a peer is lost. If it has started again, with an older program perhaps, it
// has to say anew that it takes reads of others.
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
