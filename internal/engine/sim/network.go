package sim

import (
	"bytes"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/transport"
)

// network delivers frames between processes like package transport: two lanes per peer, a separate stream per snapshot, and
// PeerLost on both sides after a loss. In half of the runs it is less reliable than TCP, and drops, duplicates and reorders
// individual Raft messages.
type network struct {
	w     *world
	cut   [][]int      // from, to, as members: how many faults block the link
	clog  [][]int64    // from, to: nothing arrives before this time
	last  [][][2]int64 // from, to, lane: when the newest frame of a stream arrives
	quiet bool         // no random losses or delays

	frames []*frame // free list
}

const (
	laneUrgent = 0
	laneBulk   = 1
)

var errNotConnected = errors.New("sim: not connected")

func newNetwork(w *world, hosts int) *network {
	n := &network{w: w}
	for range hosts + 1 {
		n.cut = append(n.cut, make([]int, hosts+1))
		n.clog = append(n.clog, make([]int64, hosts+1))
		n.last = append(n.last, make([][2]int64, hosts+1))
	}
	return n
}

// disconnect breaks the connections of a replica whose process has died, or continues as another replica.
func (n *network) disconnect(id uint64) {
	for _, h := range n.w.hosts {
		if p := h.proc; p != nil && !replicaid.Same(h.id, id) {
			n.lose(p.id, id)
		}
	}
}

// SendRaft simulates Transport.SendRaft, and checks the messages against the invariants.
func (p *process) SendRaft(to, id uint64, messages []*pb.Message) {
	g := p.group(id)
	g.checkVoteRequests(messages)
	if !p.writer.delivers {
		g.checkPromise(messages)
		g.checkLeaderMessages(messages)
		for _, m := range messages {
			if m.GetType() == pb.MsgApp {
				g.writeNext(m.GetEntries())
			}
		}
	}
	p.w.net.sendRaft(p, to, id, messages)
}

// Send simulates Transport.Send.
func (p *process) Send(to, group uint64, kind transport.Kind, payload []byte) error {
	return p.request(to, group, kind, payload, laneBulk)
}

// SendUrgent simulates Transport.SendUrgent.
func (p *process) SendUrgent(to, group uint64, kind transport.Kind, payload []byte) error {
	return p.request(to, group, kind, payload, laneUrgent)
}

func (p *process) request(to, group uint64, kind transport.Kind, payload []byte, lane int) error {
	if p.w.running(to) == nil && p.w.rng.network.IntN(2) == 0 {
		return errNotConnected
	}
	from := p.id
	p.w.net.carry(p, to, lane, func(q *process) { q.handleFrame(from, group, kind, payload) })
	return nil
}

// handleFrame handles a frame like the handler in package node.
func (p *process) handleFrame(from, group uint64, kind transport.Kind, payload []byte) {
	var err error
	switch kind {
	case drive.KindForward:
		err = p.node.HandleForward(p.Group(group), group, from, kind, payload)
	case drive.KindQuery:
		p.w.stats.forwardedReads++
		err = p.node.HandleQuery(p.Group(group), group, from, payload)
	case drive.KindReply:
		err = p.node.HandleReply(from, payload)
	case drive.KindQuiesce, drive.KindWake, drive.KindHeartbeat:
		err = p.node.HandleLivenessFrame(from, kind, payload, p.Group)
	case drive.KindGossip:
		if p.w.healed || p.w.now >= p.h.dropsGossipUntil {
			err = p.shards.HandleGossip(from, payload)
		}
	case drive.KindShardStep:
		p.group(group).countStaleStep(payload)
		err = p.shards.HandleShardStep(from, group, payload)
	case drive.KindMembershipRequest, drive.KindMembership:
		err = p.shards.Replicas.HandleFrame(group, from, kind, payload)
	default:
		err = p.node.HandleStartupFrame(p.Group(group), group, from, kind, payload)
	}
	if errors.Is(err, drive.ErrFrame) {
		p.w.violated("encoding", "node %d cannot read a frame of node %d: %v", p.h.id, from, err)
	}
}

// Peers returns the connected peers, including unresponsive ones.
func (p *process) Peers() []uint64 {
	p.peers = p.peers[:0]
	for _, h := range p.w.hosts {
		if q := h.proc; q != nil && q != p && p.canConnect(q) {
			p.peers = append(p.peers, q.id)
		}
	}
	return p.peers
}

// lose notifies a process, after a delay, that its connection to a peer has broken.
func (n *network) lose(at, peer uint64) {
	p := n.w.running(at)
	if p == nil || slices.Contains(p.lost, peer) {
		return
	}
	p.lost = append(p.lost, peer)
	p.after(n.w.between(0, 500*time.Millisecond), func() {
		p.lost = slices.DeleteFunc(p.lost, func(id uint64) bool { return id == peer })
		p.peerLost(peer)
	})
}

// sendRaft sends messages through the real encoding.
func (n *network) sendRaft(from *process, to, group uint64, messages []*pb.Message) {
	for lane := range 2 {
		if n.w.plan.config.streams {
			if some := onLane(lane, messages); len(some) > 0 {
				n.sendFrame(from, to, group, lane, some)
			}
			continue
		}
		for i, m := range messages {
			if laneOf(m) == lane {
				n.sendFrame(from, to, group, lane, messages[i:i+1])
			}
		}
	}
}

// laneOf mirrors transport.isUrgent.
func laneOf(m *pb.Message) int {
	if t := m.GetType(); t == pb.MsgApp || t == pb.MsgProp {
		return laneBulk
	}
	return laneUrgent
}

// onLane returns the messages that use a lane, in their order.
func onLane(lane int, messages []*pb.Message) (some []*pb.Message) {
	count := 0
	for _, m := range messages {
		if laneOf(m) == lane {
			count++
		}
	}
	if count == len(messages) {
		return messages
	}
	for _, m := range messages {
		if laneOf(m) == lane {
			some = append(some, m)
		}
	}
	return some
}

func (n *network) sendFrame(from *process, to, group uint64, lane int, messages []*pb.Message) {
	payload, err := private.Static[transport.Transport]().EncodeMessages(messages)
	if err != nil {
		n.w.violated("encoding", "node %d sends an invalid message: %v", from.h.id, err)
	}
	sender := from.id
	copies := 1
	c := &n.w.plan.config
	if !c.streams && !n.quiet && n.w.rng.network.IntN(1000) < c.duplicates {
		copies = 2
	}
	for range copies {
		target, arrival := n.planDelivery(from, to, lane, !c.streams)
		if target == nil {
			continue
		}
		f := n.newFrame()
		f.target, f.sender, f.to, f.group, f.payload = target, sender, to, group, payload
		if copies > 1 {
			f.payload = bytes.Clone(payload)
		}
		n.w.at(arrival, f.arrives)
	}
}

// frame holds a group's Raft messages in transit. It is reused after delivery.
type frame struct {
	n                 *network
	target            *process
	sender, to, group uint64
	payload           []byte

	arrives, delivers func() // arrive and deliver as method values
}

func (n *network) newFrame() *frame {
	if last := len(n.frames) - 1; last >= 0 {
		f := n.frames[last]
		n.frames = n.frames[:last]
		return f
	}
	f := &frame{n: n}
	f.arrives, f.delivers = f.arrive, f.deliver
	return f
}

func (f *frame) arrive() {
	if f.n.reaches(f.sender, f.to, f.target) {
		f.target.perform(f.delivers)
	}
}

func (f *frame) deliver() {
	n, p, sender, group := f.n, f.target, f.sender, f.group
	n.w.trace.note("frame", p.h.id, group, sender, hashBytes(f.payload))
	decoded, err := private.Static[transport.Transport]().DecodeMessages(f.payload, 64<<20)
	if err != nil {
		n.w.violated("encoding", "cannot decode a frame from node %d: %v", sender, err)
	}
	f.target, f.payload = nil, nil
	n.frames = append(n.frames, f)
	if n.w.trace.out != nil {
		for _, m := range decoded {
			n.w.trace.say("n%d g%d <- n%d %s", p.h.id, group, sender, describe(m))
		}
	}
	if g := p.group(group); !g.isAbsent {
		g.Post(drive.Event{Kind: drive.EventMessages, From: sender, Messages: decoded})
	}
}

// sendRequest simulates Transport.Send: an error means that nothing was sent.
func (n *network) sendRequest(from *process, to uint64, deliver func(*process)) error {
	if n.w.running(to) == nil && n.w.rng.network.IntN(2) == 0 {
		return errNotConnected
	}
	n.carry(from, to, laneBulk, deliver)
	return nil
}

// carry delivers a stream's frame to another process, unless the frame is lost.
func (n *network) carry(from *process, to uint64, lane int, deliver func(*process)) {
	sender := from.id
	target, arrival := n.planDelivery(from, to, lane, false)
	if target == nil {
		return
	}
	n.w.at(arrival, func() {
		if n.reaches(sender, to, target) {
			target.receive(deliver)
		}
	})
}

// planDelivery returns a frame's receiver and arrival time, or nil if the frame is lost. Frames of a stream arrive in order;
// loose frames are reordered and lost individually.
func (n *network) planDelivery(from *process, to uint64, lane int, loose bool) (*process, int64) {
	target, a, b := n.w.running(to), from.h.id, replicaid.Member(to)
	c := &n.w.plan.config
	lost := target == nil || n.cut[a][b] > 0 || !from.canConnect(target)
	if !lost && !n.quiet && n.w.rng.network.IntN(1000) < c.losses {
		lost = true
		if loose {
			return nil, 0 // neither side is notified
		}
	}
	if lost {
		n.lose(from.id, to)
		n.lose(to, from.id)
		return nil, 0
	}
	arrival := max(n.w.now+int64(n.delay()), n.clog[a][b])
	if !loose {
		arrival = max(arrival, n.last[a][b][lane]+1)
		n.last[a][b][lane] = arrival
	}
	from.heardUntil = max(from.heardUntil, arrival)
	return target, arrival
}

// reaches reports whether an arriving frame can be delivered to its process. If not, both sides are notified.
func (n *network) reaches(sender, to uint64, target *process) bool {
	if target.dead || target.id != to || n.cut[replicaid.Member(sender)][target.h.id] > 0 {
		n.lose(sender, to)
		n.lose(to, sender)
		return false
	}
	return true
}

// delay returns a frame's latency, which is usually short.
func (n *network) delay() time.Duration {
	c := &n.w.plan.config
	d := c.delayMin + time.Duration(n.w.rng.network.Int64N(int64(c.delaySpread)+1))
	if !n.quiet && n.w.rng.network.IntN(100) < c.slowPercent {
		d *= 20
	}
	return d
}

// sendSnapshot simulates Transport.SendSnapshot. done reports whether the receiver got the body and the message.
func (n *network) sendSnapshot(from *process, to, group uint64, m *pb.Message, body *snapshot,
	done func(error)) {
	payload, err := private.Static[transport.Transport]().EncodeMessages([]*pb.Message{m})
	if err != nil {
		n.w.violated("encoding", "node %d sends an invalid message: %v", from.h.id, err)
	}
	sender, target := from.id, n.w.running(to)
	copied := *body
	copied.ConfState = proto.CloneOf(body.ConfState)
	most := n.w.plan.config.transferMax
	if n.quiet {
		most = min(most, 200*time.Millisecond) // the network must not use up the time limit of the liveness checks
	}
	took := n.w.between(5*time.Millisecond, most)
	var arrive func()
	arrive = func() {
		if target == nil || target.dead || from.dead || target.id != to || !from.isConnected(to) ||
			!n.quiet && n.w.rng.network.IntN(20) == 0 {
			from.after(n.delay(), func() { done(errNotConnected) })
			return
		}
		if until := target.h.pausedUntil; until > n.w.now {
			n.w.at(until, arrive) // the receiver may have crashed by then, and the sender must be notified
			return
		}
		decoded, err := private.Static[transport.Transport]().DecodeMessages(payload, 64<<20)
		if err == nil {
			err = target.group(group).receive(sender, decoded[0], &copied)
		}
		from.after(n.delay(), func() { done(err) })
	}
	n.w.at(max(n.w.now+int64(took), n.clog[from.h.id][replicaid.Member(to)]), arrive)
}
