package drive

import (
	"slices"

	"go.etcd.io/raft/v3"
)

// lostTimeouts is after how many election timeouts without a leader a node stops refusing removed members. Most elections are
// over by then.
const lostTimeouts = 2

// MayRefuse returns a function that reports whether this node may now refuse the connections of a peer whose removal it has seen.
//
// The peer may have been added again in entries that this node lacks, and may be the only node that can win an
// election or send those entries. So this node refuses only while its groups have leaders, and never refuses one of
// those leaders. Safety does not depend on refusals: raft counts only the votes and acknowledgements of members, and
// a node that restarts from a snapshot forgets the removal anyway.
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
