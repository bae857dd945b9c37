package drive

import (
	"slices"

	"go.etcd.io/raft/v3"
)

// lostTimeouts is after how many election timeouts without a leader a node stops refusing removed members. Most elections are
// over by then.
const lostTimeouts = 2

// MayReject returns a function that reports whether this node may now refuse the connections of a peer whose removal it has seen.
//
// The peer may have been added again in entries that this node lacks, and may be the only node that can win an election or send
// those entries. It may also lead a group that has yet to add this node, or to add it again. So this node refuses only while all its
// groups have leaders, including those that have removed it, and never refuses one of those leaders.
func (n *Node) MayReject() func(peer uint64) bool {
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
		if leader != raft.None || n.Peers.Ticks()-g.LeaderSince.Load() < int64(lostTimeouts*n.ElectionTicks) {
			hasLeader = true
		} else {
			isLost = true
		}
	})
	return func(peer uint64) bool { return hasLeader && !isLost && !slices.Contains(leaders, peer) }
}
