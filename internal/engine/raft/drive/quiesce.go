package drive

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/transport"
)

// Most groups of a node are idle at any moment. An idle group quiesces: it gets no ticks, so it costs no processor
// time and sends no messages. Its followers then get no heartbeats. They know that the leader's node is alive from
// its beats: one small frame per peer and tick, for all groups together (see Peers).
//
// Quiescing. A leader quiesces when it has been idle for an election timeout and its live followers have the same
// log, all of it committed and applied. It sends them a quiesce frame. A follower in exactly the state that the frame
// names quiesces too; any other follower answers with a wake frame. These frames use the same lane as heartbeats and
// stay in order with them. One frame serves many groups.
//
//	quiesce: { uvarint group │ uvarint term │ uvarint index } × groups
//	wake:    { uvarint group } × groups
//	beat:    u64 run of the sender │ i64 its wall clock, ns since 1970 │ i64 its slowest recent fsync, ns │
//	         u8 Disk.rejectionLevel and memory pressure │ slow.Report
//
// Waking. A group wakes on a node when
//   - it gets a command, a read, a wake frame, or a raft message other than a late heartbeat response;
//   - on a follower, a connection to or from the leader's node is lost, or that node is silent for an election
//     timeout;
//   - on the leader, the same happens with any other node, another node comes up, or the disk hangs or is full.
//
// A follower that wakes for a reason of its own wakes the leader. A leader that wakes sends a heartbeat at its next
// tick, which wakes the followers. A leader whose group fails on its node wakes them too.
//
// Raft's safety does not depend on ticks: a replica without ticks is a replica with a slow clock. Three things do
// involve ticks:
//
//   - A linearizable read needs a round of heartbeats. A leader that was partitioned while it was quiesced gets no
//     responses, so it answers no such read, and it steps down when it has ticks again and its quorum check fails.
//   - The leader's lease relies on the followers withholding their votes for ElectionTicks ticks (lease.go of package
//     replica), and expires by a clock that does not stop. Followers without ticks withhold their votes for longer,
//     not for less. A follower that wakes after the leader's node was silent runs the ticks of that silence, minus
//     four. The reason for four: a series of n ticks takes at least n-2 tick intervals, and the lease allows for one
//     series. Here there are three: before, during and after the quiescence.
//   - The first quorum check of a leader that wakes counts the members that it heard before it quiesced;
//     Replica.Quiesce makes sure that they were a majority. The second check counts only members that have answered
//     since.
//
// Losing any of these frames only costs time. A follower that misses a quiesce frame keeps ticking and asks for votes
// after an election timeout, which wakes the leader; a learner, which asks for no votes, sends a wake frame then. A
// lost wake frame has the same effect. If the leader's node dies, its node heartbeats stop; if it restarts, they name another
// run. A follower that wakes by mistake behaves like a follower that has missed a heartbeat.

// QuiesceRequest asks a group to quiesce or to wake.
type QuiesceRequest struct {
	From        uint64 // the node that asks
	Term, Index uint64 // of the state to quiesce in; 0 = wake
}

// quiesceBatch has the quiesce frame and the wake frame that an event loop is building for one peer.
type quiesceBatch struct {
	peer          uint64
	quiesce, wake []byte
	groups        []*Driver // the groups in the quiesce frame
}

// groupsInFrame is the most groups that one frame names.
const groupsInFrame = 4096

// wake wakes the groups for which which is true. It may be called from any goroutine.
func (n *Node) wake(which func(*Group) bool, from uint64) {
	n.Process.Each(func(g *Group) {
		if which(g) {
			g.Wake(from)
		}
	})
}

// Wake ends the quiescence of a group. from is the node that caused it; if that is the leader, it gets no wake frame.
func (g *Group) Wake(from uint64) {
	g.Events.Post(Event{Kind: EventQuiesce, Quiesce: QuiesceRequest{From: from}})
}

// handleQuiesceFrame posts the requests in a quiesce frame or a wake frame to their groups.
func handleQuiesceFrame(from uint64, kind transport.Kind, payload []byte, group func(uint64) *Group) error {
	d := codec.NewReader(payload)
	for len(d.Rest()) > 0 {
		note, id := QuiesceRequest{From: from}, d.Uvarint()
		if kind == KindQuiesce {
			note.Term, note.Index = d.Uvarint(), d.Uvarint()
		}
		missingTerm := kind == KindQuiesce && note.Term == 0
		if d.Failed() || missingTerm {
			return ErrFrame
		}
		if g := group(id); g != nil {
			g.Events.Post(Event{Kind: EventQuiesce, Quiesce: note})
		}
	}
	return nil
}

// The degrees to which the input of a step concerns a group.
const (
	activityNone = iota // leaves a quiesced group as it is
	activityWake        // wakes it
	activityBusy        // wakes it, and restarts the count of idle ticks
)

// activity returns the degree to which the input concerns a group. own is true if some of the input did not come from
// the leader, which therefore does not know about it.
func (in *Input) activity(leader uint64) (degree int, own bool) {
	switch {
	case len(in.calls)+len(in.retries)+len(in.funcs) > 0:
		return activityBusy, true
	case len(in.reads) > 0:
		degree, own = activityWake, true
	}
	for _, r := range in.messages {
		switch r.m.GetType() {
		case pb.MsgHeartbeatResp:
			continue
		case pb.MsgHeartbeat, pb.MsgReadIndex, pb.MsgReadIndexResp:
			degree = max(degree, activityWake)
		default:
			degree = activityBusy
		}
		own = own || r.from != leader
	}
	for _, note := range in.quiesceRequests {
		if note.Term == 0 {
			degree, own = max(degree, activityWake), own || note.From != leader
		}
	}
	return degree, own
}

// wakeOnActivity runs at the beginning of a step.
func (d *Driver) wakeOnActivity(in *Input) {
	leader := d.Leader.Load()
	degree, own := in.activity(leader)
	wakes := degree != activityNone && d.Quiesced.Load()
	if wakes {
		d.idleTicks = d.Node.ElectionTicks / 2 // it quiesces sooner than after a command: a read changes nothing
		d.Quiesced.Store(false)
		d.loop.addAwake(d)
	}
	if degree == activityBusy {
		d.idleTicks = 0
	}
	if !wakes {
		return
	}
	if own && leader != raft.None && leader != d.Node.ID() {
		d.loop.queueWake(leader, d.ID)
	}
	if leader != raft.None && !d.Node.Disk.Stalled.Load() {
		d.runMissedTicks(d.Node.Peers.TicksSinceHeartbeat(leader))
	}
}

// runMissedTicks gives the core the ticks for which the leader's node was silent during the quiescence, minus four (see above).
func (d *Driver) runMissedTicks(silent int64) {
	if d.Removal.NodeRemoved() {
		return // a removed node stands for no election
	}
	for range min(silent, d.Node.Peers.Ticks()-d.quiescedAt) - 4 {
		d.core.Tick()
	}
}

// handleQuiesceRequests runs at the end of a step. If the leader has asked, the group quiesces, or else wakes the leader.
func (d *Driver) handleQuiesceRequests(list []QuiesceRequest) {
	for _, note := range list {
		if note.Term == 0 {
			continue
		}
		if d.Failure() == nil && !d.needsTicks() && d.Node.Peers.Alive(note.From) &&
			d.core.QuiescesWith(note.From, note.Term, note.Index) {
			d.quiesce()
		} else {
			d.loop.queueWake(note.From, d.ID)
		}
	}
}

// tryQuiesce runs in each tick. An idle leader tries to quiesce every ElectionTicks+1 ticks. Raft forgets every
// ElectionTicks ticks which followers it has heard, and the extra tick keeps the attempts from always coming right
// after that.
func (d *Driver) tryQuiesce() {
	timeout := d.Node.ElectionTicks
	if d.idleTicks++; d.idleTicks%(timeout+1) != 0 || !d.IsLeader() {
		return
	}
	if d.needsTicks() || d.Node.Disk.Stalled.Load() || d.Node.Disk.RejectsWrites() || len(d.pins) > 0 {
		return
	}
	rest, ok := d.core.Quiesce(d.Node.Peers.Alive)
	if !ok {
		return
	}
	for _, peer := range rest.Peers {
		d.loop.queueQuiesce(peer, d, rest.Term, rest.Index)
	}
	d.quiesce()
}

// needsTicks reports whether the replica has work that would stop if it quiesced.
func (d *Driver) needsTicks() bool {
	return len(d.retries) > 0 || d.hasSnapshotWork() || d.Applier.overdueWait.hasReads.Load()
}

func (d *Driver) quiesce() {
	d.commitBeforeQuiescing()
	d.quiescedAt = d.Node.Peers.Ticks()
	d.loop.removeAwake(d)
	d.Quiesced.Store(true)
}

// quiesceBatchFor returns the frames under construction for a peer.
func (l *Loop) quiesceBatchFor(peer uint64) *quiesceBatch {
	i := slices.IndexFunc(l.quiesceBatches, func(n quiesceBatch) bool { return n.peer == peer })
	if i < 0 {
		i, l.quiesceBatches = len(l.quiesceBatches), append(l.quiesceBatches, quiesceBatch{peer: peer})
	}
	return &l.quiesceBatches[i]
}

func (l *Loop) queueQuiesce(peer uint64, d *Driver, term, index uint64) {
	to := l.quiesceBatchFor(peer)
	to.quiesce = binary.AppendUvarint(to.quiesce, d.ID)
	to.quiesce = binary.AppendUvarint(to.quiesce, term)
	to.quiesce = binary.AppendUvarint(to.quiesce, index)
	to.groups = append(to.groups, d)
	if len(to.groups) == groupsInFrame {
		l.send(to)
	}
}

func (l *Loop) queueWake(peer, group uint64) {
	to := l.quiesceBatchFor(peer)
	to.wake = binary.AppendUvarint(to.wake, group)
	if len(to.wake) >= groupsInFrame {
		l.send(to)
	}
}

// sendQuiesceBatches runs at the end of a loop iteration.
func (l *Loop) sendQuiesceBatches() {
	for i := range l.quiesceBatches {
		l.send(&l.quiesceBatches[i])
	}
	l.quiesceBatches = l.quiesceBatches[:0]
}

// send sends the frames for one peer. If the quiesce frame certainly was not sent, its groups wake again. A wake
// frame is only lost with its connection, and losing the connection wakes the groups too.
func (l *Loop) send(to *quiesceBatch) {
	if len(to.quiesce) > 0 && l.node.Network.SendUrgent(to.peer, 0, KindQuiesce, to.quiesce) != nil {
		for _, d := range to.groups {
			d.Wake(to.peer)
		}
	}
	if len(to.wake) > 0 {
		_ = l.node.Network.SendUrgent(to.peer, 0, KindWake, to.wake)
	}
	*to = quiesceBatch{peer: to.peer}
}

// wakeFollowers sends a wake frame to every peer, for a group that this node led until it failed. It cannot ask the
// failed core for the members.
func (g *Group) wakeFollowers() {
	payload := binary.AppendUvarint(nil, g.ID)
	for _, peer := range g.Node.Network.Peers() {
		_ = g.Node.Network.SendUrgent(peer, 0, KindWake, payload)
	}
}
