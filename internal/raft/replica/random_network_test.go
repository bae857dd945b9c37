package replica_test

import (
	"errors"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// network has the messages that are under way. Those on one link arrive in order, unless they overtake each other;
// which link is next is drawn.
type network struct {
	queues map[link][]*pb.Message
	busy   []link             // links that have messages
	cut    map[[2]uint64]bool // from one machine to another
	held   map[link]int64     // until when nothing arrives
}

// link is one connection. Appends and snapshots have connections of their own.
type link struct {
	from, to uint64
	carries  pb.MessageType // MsgApp, MsgSnap, or MsgHeartbeat for all others
}

func newNetwork() network {
	return network{queues: map[link][]*pb.Message{}, cut: map[[2]uint64]bool{}, held: map[link]int64{}}
}

// send puts messages on their way, unless the link is cut.
func (h *host) send(messages []*pb.Message) {
	for _, m := range messages {
		h.checks.leaves(h, m)
		h.say("node %d to %d: %v", m.GetFrom(), m.GetTo(), described{m})
		l := link{m.GetFrom(), m.GetTo(), pb.MsgHeartbeat}
		if m.GetType() == pb.MsgApp || m.GetType() == pb.MsgSnap {
			l.carries = m.GetType()
		}
		if h.network.cut[[2]uint64{l.from, l.to}] {
			h.lose(l, []*pb.Message{m})
			continue
		}
		if len(h.network.queues[l]) == 0 {
			h.network.busy = append(h.network.busy, l)
		}
		h.network.queues[l] = append(h.network.queues[l], m)
	}
}

// described is a message that is only put into words when it is printed.
type described struct{ m *pb.Message }

func (d described) String() string { return describe(d.m) }

// take takes the first messages off a busy link.
func (n *network) take(l link, count int) []*pb.Message {
	queue := n.queues[l]
	n.queues[l] = queue[count:]
	if count == len(queue) {
		delete(n.queues, l)
		n.busy = slices.DeleteFunc(n.busy, func(other link) bool { return other == l })
	}
	return queue[:count]
}

// disconnect loses what is on its way to a machine that has lost its power, and the snapshots from it.
func (t *trial) disconnect(id uint64) {
	for _, l := range slices.Clone(t.network.busy) {
		if l.to == id || l.from == id && l.carries == pb.MsgSnap {
			t.lose(l, t.network.take(l, len(t.network.queues[l])))
		}
	}
}

// deliver delivers some messages of one link.
func (t *trial) deliver() {
	if len(t.network.busy) == 0 {
		return
	}
	l := pick(t.rng, t.network.busy...)
	to, queue := t.hosts[l.to-1], t.network.queues[l]
	if to.core == nil {
		t.lose(l, t.network.take(l, len(queue)))
		return
	}
	if to.asleep > 0 || t.network.held[l] > t.now {
		return
	}
	to.giveKept()
	for _, m := range t.network.take(l, 1+t.rng.IntN(len(queue))) {
		err := to.core.Step(l.from, m)
		t.checks.stepped(to, m, err)
		if to.core == nil {
			return
		}
		if m.GetType() == pb.MsgSnap {
			t.snapshotSent(l, nil)
		}
	}
}

// lose has the sender learn that messages are lost.
func (t *trial) lose(l link, messages []*pb.Message) {
	from := t.hosts[l.from-1]
	if from.core == nil {
		return
	}
	if t.rng.IntN(2) == 0 {
		from.core.Unreachable(l.to)
	}
	for _, m := range messages {
		if m.GetType() == pb.MsgSnap {
			t.snapshotSent(l, errors.New("lost"))
		}
	}
}

func (t *trial) snapshotSent(l link, err error) {
	if from := t.hosts[l.from-1]; from.core != nil {
		from.core.SnapshotSent(l.to, err)
	}
}

// cutLinks repairs all links and cuts some others: all of one machine, those between two parts of the group, or any.
func (t *trial) cutLinks() {
	t.network.cut = map[[2]uint64]bool{}
	switch t.rng.IntN(4) {
	case 0:
		alone := t.anyHost()
		t.split(func(h *host) bool { return h == alone })
	case 1, 2:
		part := t.rng.Uint64()
		t.split(func(h *host) bool { return part>>(h.id%64)&1 == 0 })
	case 3:
		for range t.rng.IntN(2 * len(t.hosts)) {
			t.network.cut[[2]uint64{t.anyHost().id, t.anyHost().id}] = true
		}
	}
}

// split cuts the links between one part of the group and the rest.
func (t *trial) split(part func(*host) bool) {
	for _, a := range t.hosts {
		for _, b := range t.hosts {
			if part(a) != part(b) {
				t.network.cut[[2]uint64{a.id, b.id}] = true
			}
		}
	}
}

// deafen cuts all links to a machine. What it sends arrives.
func (t *trial) deafen(h *host) {
	for _, other := range t.hosts {
		t.network.cut[[2]uint64{other.id, h.id}] = true
	}
}

// loseMessages loses what is on its way on one link.
func (t *trial) loseMessages() {
	if len(t.network.busy) != 0 {
		l := pick(t.rng, t.network.busy...)
		t.lose(l, t.network.take(l, len(t.network.queues[l])))
	}
}

// holdTransfer has a link between two machines carry no entries, or no snapshot, for a while.
func (t *trial) holdTransfer() {
	l := link{t.anyHost().id, t.anyHost().id, pick(t.rng, pb.MsgApp, pb.MsgSnap)}
	t.network.held[l] = t.now + t.rng.Int64N(50*randomTick)
}
