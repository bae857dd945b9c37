package drive

import (
	"slices"

	"go.etcd.io/raft/v3"
)

// lostTimeouts is after how many election timeouts without a leader a node stops refusing removed members. Most elections are
// over by then.
const lostTimeouts = 2

// MayRefuse returns a function that reports whether this node may now refuse the connections of a peer that it has seen leave.
//
// The peer may have been added again in entries that this node lacks, and may be the only one that can win an election or send
// those entries. So a refusal holds only while this node hears from leaders, and never against one of them. Safety does not
// depend on it: raft counts the votes and acknowledgements of members only, and a restart after a snapshot forgets it too.
func (n *Node) MayRefuse() func(peer uint64) bool {
	var leaders []uint64
	isLost, hasLeader := false, false
	n.Process.Each(func(g *Group) {
		if g.Failure() != nil {
			return
		}
		leader := g.Leader.Load()
		if leader != raft.None && !slices.Contains(leaders, leader) {
			leaders = append(leaders, leader)
		}
		switch {
		case leader != raft.None, n.Peers.Ticks()-g.LeaderSince.Load() < int64(lostTimeouts*n.ElectionTicks):
			hasLeader = true
		case !g.NodeRemoved() && IsMember(g.Applier.Membership().State, n.ID()), g.onlyRefused():
			isLost = true
		}
	})
	return func(peer uint64) bool { return hasLeader && !isLost && !slices.Contains(leaders, peer) }
}
