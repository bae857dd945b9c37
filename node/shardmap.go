package node

import (
	"slices"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/cluster/shards"
)

// ShardMap returns this node's view of where the shards are. It is empty if the cluster is not sharded.
func (n *privateNode) ShardMap() *placement.Map { return n.drive.ShardMap() }

// ShardPlan returns the replica IDs of the voters of group 1, and the planner's latest decision, which is nil on other nodes.
func (n *privateNode) ShardPlan() (voters []uint64, decision *placement.Decision) {
	if first, err := n.public().firstGroup(); err == nil {
		voters = idsOf(first.membership().Voters)
	}
	return voters, n.shards.ShardPlan()
}

// isMoving returns the value of Status.Moving.
func (g *Group) isMoving() bool {
	if !g.node.drive.IsShard(g.id) || g.drive.Failure() != nil || g.drive.IsLeader() {
		return false
	}
	if g.drive.Removal.NodeRemoved() || g.drive.Removal.IsUnconfirmed() { // the shard map lags
		return true
	}
	s, isKnown := g.node.drive.ShardMap().Shard(g.id)
	return isKnown && !slices.Contains(s.Voters, g.node.id())
}

var _ shards.SnapshotMeter = groupEnvironment{}

func (s groupEnvironment) IncomingSnapshotBytes() uint64 {
	if l := s.snapshots.loading.Load(); l != nil {
		return uint64(l.size + l.read.Load())
	}
	for _, t := range s.SnapshotTransfers() {
		if !t.Sending {
			return uint64(t.Done)
		}
	}
	return 0
}
