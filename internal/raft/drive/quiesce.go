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
// time and no message. A leader's heartbeats tell its followers that its node is alive; instead, all groups of a node
// tell it together, with one small beat for each peer and tick (see Peers).
//
// Quiescing. A leader that has had nothing to do for an election timeout, and whose living followers have the same
// log, all of it committed and applied, tells them to quiesce, and quiesces. A follower that is in the very state that
// the leader names quiesces too; any other one answers that the group must wake. These frames travel on the lane of
// the heartbeats, in order with them, those of many groups in one frame.
//
//	quiesce: { uvarint group │ uvarint term │ uvarint index } × groups
//	wake:    { uvarint group } × groups
//	beat:    u64 life of the sender │ i64 its wall clock, ns since 1970 │ i64 its slowest recent sync, ns
//	         (older nodes neither send nor read the last field, or the last two)
//
// Waking. Whatever concerns the group wakes it on the node that learns of it: a command, a read, a message of raft
// (but a late answer to a heartbeat), a wake frame, the loss of a connection to or from the leader's node, and the
// leader's node being silent for an election timeout; on the leader the same of any other node, another node coming to
// life, and a disk that hangs or is full. A follower that wakes for a reason of its own wakes the leader, and a leader
// that wakes sends a heartbeat with its next tick, which wakes the followers. A leader whose group fails on its node
// wakes the followers.
//
// Nothing of the safety of raft depends on ticks: a replica without ticks is one whose clock is slow. What does depend
// on them is this:
//
//   - A linearizable read needs a round of heartbeats. A leader that was cut off while it was quiesced gets no
//     answers, whatever it believes, and its first election timeout with ticks deposes it.
//   - A lease of the leader rests on its followers refusing their votes for so many ticks (see lease.go of package
//     replica), and ends by a clock that does not stop. Followers without ticks refuse for longer, not for less. One
//     that has heard nothing of the leader's node makes up for the ticks of that silence but for four: n ticks take at
//     least n-2 times the tick, and the ticks before quiescing, during it and after it are three such runs, where the
//     lease allows for one.
//   - CheckQuorum of a leader that wakes looks at what it heard before it quiesced, once: Replica.Quiesce makes sure that
//     this was a majority. A second look finds only what has answered since.
//
// Losing any of these messages only costs time. Without the quiesce frame a follower goes on ticking and asks for
// votes after an election timeout, which wakes the leader; a learner, which asks for none, wakes it then. Without a
// wake frame the same happens. Of a leader that has died the node's beats end; of a process that was replaced they
// tell another life; and a follower that wakes by mistake does as a follower does that has lost a heartbeat.

// Note is what a group hears about quiescing.
type Note struct {
	From        uint64 // the node that says so
	Term, Index uint64 // of the state to quiesce in; 0 = wake
}

// notes is what an event loop has to tell one other node.
type notes struct {
	peer          uint64
	quiesce, wake []byte
	groups        []*Driver // that quiesce names
}

// groupsInFrame is the most groups that one frame names.
const groupsInFrame = 4096

// wake wakes many groups. It may be called from any goroutine.
func (n *Node) wake(which func(*Group) bool, from uint64) {
	n.Process.Each(func(g *Group) {
		if which(g) {
			g.Wake(from)
		}
	})
}

// Wake ends the quiescence of a group, for a reason that the node from knows.
func (g *Group) Wake(from uint64) {
	g.Shell.Post(Mail{Kind: MailQuiesce, Note: Note{From: from}})
}

// hearNotes takes a frame about groups that quiesce or wake.
func hearNotes(from uint64, kind transport.Kind, payload []byte, group func(uint64) *Group) error {
	d := codec.NewReader(payload)
	for len(d.Rest()) > 0 {
		note, id := Note{From: from}, d.Uvarint()
		if kind == KindQuiesce {
			note.Term, note.Index = d.Uvarint(), d.Uvarint()
		}
		if d.Failed() || kind == KindQuiesce && note.Term == 0 {
			return ErrFrame
		}
		if g := group(id); g != nil {
			g.Shell.Post(Mail{Kind: MailQuiesce, Note: note})
		}
	}
	return nil
}

// The degrees to which the input of a turn concerns a group.
const (
	concernNone = iota // leaves a quiesced group as it is
	concernWake        // wakes it
	concernBusy        // ends its idleness too
)

// concern returns to which degree the input concerns a group, and whether any of it is the group's own or comes from
// another node than its leader, so that the leader does not know.
func (in *Input) concern(leader uint64) (degree int, own bool) {
	switch {
	case len(in.calls)+len(in.retries)+len(in.events) > 0:
		return concernBusy, true
	case len(in.reads) > 0:
		degree, own = concernWake, true
	}
	for _, r := range in.messages {
		switch r.m.GetType() {
		case pb.MsgHeartbeatResp:
			continue
		case pb.MsgHeartbeat, pb.MsgReadIndex, pb.MsgReadIndexResp:
			degree = max(degree, concernWake)
		default:
			degree = concernBusy
		}
		own = own || r.from != leader
	}
	for _, note := range in.notes {
		if note.Term == 0 {
			degree, own = max(degree, concernWake), own || note.From != leader
		}
	}
	return degree, own
}

// wakeIfConcerned runs at the beginning of a turn.
func (d *Driver) wakeIfConcerned(in *Input) {
	leader := d.Leader.Load()
	degree, own := in.concern(leader)
	wakes := degree != concernNone && d.Quiesced.Load()
	if wakes {
		d.idle = d.Node.ElectionTicks / 2 // it quiesces sooner than after a command: a read changes nothing
		d.Quiesced.Store(false)
		d.loop.addAwake(d)
	}
	if degree == concernBusy {
		d.idle = 0
	}
	if !wakes {
		return
	}
	if own && leader != raft.None && leader != d.Node.ID() {
		d.loop.tellWake(leader, d.ID)
	}
	if leader != raft.None && !d.Node.Disk.Hangs.Load() {
		d.makeUp(d.Node.Peers.silence(leader))
	}
}

// makeUp gives the core the ticks for which the leader's node was silent while the group was quiesced.
func (d *Driver) makeUp(silent int64) {
	if d.NodeRemoved() {
		return // a removed node stands for no election
	}
	for range min(silent, d.Node.Peers.Ticks()-d.quiescedAt) - 4 {
		d.core.Tick()
	}
}

// heed runs at the end of a turn: the group quiesces with its leader, or wakes it.
func (d *Driver) heed(list []Note) {
	for _, note := range list {
		if note.Term == 0 {
			continue
		}
		if d.Failure() == nil && len(d.retries) == 0 && !d.hasCut() && d.Node.Peers.Alive(note.From) &&
			d.core.QuiescesWith(note.From, note.Term, note.Index) {
			d.quiesce()
		} else {
			d.loop.tellWake(note.From, d.ID)
		}
	}
}

// tryQuiesce runs in a tick. When a leader's group has been idle for an election timeout, and then after each further
// one, it quiesces if it can. One tick more lies between two tries, because a leader forgets once in an election
// timeout which followers it has heard.
func (d *Driver) tryQuiesce() {
	timeout := d.Node.ElectionTicks
	if d.idle++; d.idle%(timeout+1) != 0 || !d.Leads() {
		return
	}
	if len(d.retries) > 0 || d.Node.Disk.Hangs.Load() || d.Node.Disk.Refuses() || len(d.pins) > 0 || d.hasCut() {
		return
	}
	rest, ok := d.core.Quiesce(d.Node.Peers.Alive)
	if !ok {
		return
	}
	for _, peer := range rest.Peers {
		d.loop.tellQuiesce(peer, d, rest.Term, rest.Index)
	}
	d.quiesce()
}

func (d *Driver) quiesce() {
	d.quiescedAt = d.Node.Peers.Ticks()
	d.loop.dropAwake(d)
	d.Quiesced.Store(true)
}

// notesFor returns what is to be told to a peer.
func (l *Loop) notesFor(peer uint64) *notes {
	i := slices.IndexFunc(l.notes, func(n notes) bool { return n.peer == peer })
	if i < 0 {
		i, l.notes = len(l.notes), append(l.notes, notes{peer: peer})
	}
	return &l.notes[i]
}

func (l *Loop) tellQuiesce(peer uint64, d *Driver, term, index uint64) {
	to := l.notesFor(peer)
	to.quiesce = binary.AppendUvarint(to.quiesce, d.ID)
	to.quiesce = binary.AppendUvarint(to.quiesce, term)
	to.quiesce = binary.AppendUvarint(to.quiesce, index)
	to.groups = append(to.groups, d)
	if len(to.groups) == groupsInFrame {
		l.send(to)
	}
}

func (l *Loop) tellWake(peer, group uint64) {
	to := l.notesFor(peer)
	to.wake = binary.AppendUvarint(to.wake, group)
	if len(to.wake) >= groupsInFrame {
		l.send(to)
	}
}

// sendNotes runs at the end of a pass.
func (l *Loop) sendNotes() {
	for i := range l.notes {
		l.send(&l.notes[i])
	}
	l.notes = l.notes[:0]
}

// send sends what there is for a peer. Groups of which it surely does not learn wake again. A wake frame that is lost
// is lost with the connection, whose end wakes the groups too.
func (l *Loop) send(to *notes) {
	if len(to.quiesce) > 0 && l.node.Network.SendUrgent(to.peer, 0, KindQuiesce, to.quiesce) != nil {
		for _, d := range to.groups {
			d.Wake(to.peer)
		}
	}
	if len(to.wake) > 0 {
		_ = l.node.Network.SendUrgent(to.peer, 0, KindWake, to.wake)
	}
	*to = notes{peer: to.peer}
}

// wakeFollowers tells every other node that this one does not lead a group any more, whose core may not be asked.
func (g *Group) wakeFollowers() {
	payload := binary.AppendUvarint(nil, g.ID)
	for _, peer := range g.Node.Network.Peers() {
		_ = g.Node.Network.SendUrgent(peer, 0, KindWake, payload)
	}
}
