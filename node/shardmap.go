package node

import (
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/placement"
)

// ShardMap returns this node's view of where the shards are. It is empty if the cluster is not sharded.
func (n privateNode) ShardMap() *placement.Map { return n.drive.ShardMap() }

var _ drive.SnapshotMeter = groupEnvironment{}

func (s groupEnvironment) IncomingSnapshotBytes() uint64 {
	if l := s.snapshots.loading.Load(); l != nil {
		return uint64(l.size + l.read.Load())
	}
	for _, t := range s.snapshots.inFlight.list() {
		if !t.Sending {
			return uint64(t.Done)
		}
	}
	return 0
}
