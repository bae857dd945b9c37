package drive

import (
	"encoding/binary"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
)

// A node may not reach the leader while other members do. They refuse to elect another one then, rightly, so the node
// has no leader for as long as that lasts. It gives its commands to a member that has one, which forwards them to the
// leader: one more hop and never another, because what was passed on once goes no further than to the leader. A read is
// answered by that member, from its own state: this node gets no new entries.
//
//	pass:  as forward, but a receiver that does not lead passes the commands on
//	query: u64 id │ uvarint queries │ query × queries
//	query: u8 leased │ uvarint age in ns │ uvarint length │ bytes
//
// Both are answered with a reply, as a forward is. They are sent only to a member that has said that it takes them:
// earlier releases do not know them.
//
// The commands of one connection are applied in order. Newer commands that take another route could overtake earlier ones,
// so the earlier ones are answered first, or end with an unknown outcome, for which no order is promised. When this node
// reaches the leader again, newer commands wait for the answers to those on the detour, for an election timeout at most. If
// the member on the detour is elected, there is only one route: nothing waits, and its commands are like forwarded ones.

// takeDetour sends what waits for a leader to the member that has one, or looks for such a member. An election is over
// sooner than it begins.
func (d *Driver) takeDetour() {
	if d.Leader.Load() != raft.None || d.core == nil || !d.core.Strands() || d.NodeRemoved() {
		return
	}
	if d.Node.Peers.Ticks()-d.LeaderSince.Load() < int64(d.Node.ElectionTicks+1)/2 {
		return
	}
	via := d.detour.Load()
	if via != raft.None && d.Node.Lags(via) {
		d.detour.CompareAndSwap(via, raft.None)
		via = raft.None
	}
	if via == raft.None {
		d.Shell.FindDetour()
		return
	}
	// What came from another node has made its detour, or was sent here as to the leader. A read of the system asks
	// how far this very node is.
	commands, reads := d.core.Strand(func(p replica.Proposal) bool { return !p.(*Call).Forwarded() },
		func(r replica.Read) bool { c, ok := r.(*Call); return ok && !c.Forwarded() && !c.System })
	if len(commands) > 0 { // they could overtake commands that were sent to another node
		d.Node.endForwardsThat(func(f Forward) bool { return f.group == d.Group && f.kind != KindQuery && f.to != via },
			"the leader is out of reach")
	}
	sent := d.hand(via, KindPass, commands)
	queries := make([]*Call, 0, len(reads))
	for _, r := range reads {
		queries = append(queries, r.(*Call))
	}
	queries = d.sendCalls(via, KindQuery, queries)
	if !sent || len(queries) > 0 {
		d.detour.CompareAndSwap(via, raft.None)
		d.askAgain(queries)
	}
}

// Detours returns the members that may reach the leader, for FindDetour to ask them.
func (g *Group) Detours() (peers []uint64) {
	for _, peer := range AllIDs(g.Applier.Membership().State) {
		if peer != g.Node.ID() && g.Node.Peers.Alive(peer) && !g.Node.Lags(peer) {
			peers = append(peers, peer)
		}
	}
	return peers
}

// TakeDetour goes through a member that takes the commands of other nodes, if it has a leader.
func (g *Group) TakeDetour(via, leader uint64) bool {
	if leader == raft.None || leader == g.Node.ID() {
		return false
	}
	g.Log.Info("the leader is out of reach, going through another member", "leader", leader, "via", via)
	g.detour.Store(via)
	g.Shell.Post(Mail{Kind: MailTurn})
	return true
}

func appendQuery(dst []byte, c *Call) []byte {
	leased := byte(0)
	if c.Level.Freshness.Leased {
		leased = 1
	}
	dst = append(dst, leased)
	dst = binary.AppendUvarint(dst, uint64(c.Level.Freshness.MaxAge))
	dst = binary.AppendUvarint(dst, uint64(len(c.Payload)))
	return append(dst, c.Payload...)
}

func (c *Call) readQuery(d *codec.Reader) {
	c.Level.Freshness.Leased = d.U8() == 1
	c.Level.Freshness.MaxAge = time.Duration(d.Uvarint())
	c.Payload = d.Bytes()
}

// askAgain queues reads again that another member has not answered. They look for another one.
func (g *Group) askAgain(calls []*Call) {
	for _, c := range calls {
		c.Release()
		g.Read(c)
	}
}

// HearQuery takes a frame of reads from a peer that has no leader; g is nil when the group does not run here.
func (n *Node) HearQuery(g *Group, group, from uint64, payload []byte) error {
	answer, err := n.readFrame(g, group, from, KindQuery, payload)
	if err != nil {
		return err
	}
	for _, c := range answer.calls {
		if answer.takes(g, c) {
			g.Read(c)
		}
	}
	return nil
}
