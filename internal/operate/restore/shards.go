package restore

import (
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/shard"
)

// CheckShards returns an error unless the new cluster has the same number of shards as the backup.
func (m *Target) CheckShards(inBackup int) error {
	switch count := m.Shards.Count; {
	case count != inBackup && inBackup == 0:
		return fmt.Errorf("the backup is not sharded, but the cluster file has [shards]: remove that table, or convert the backup "+
			"by running the service's program with -split %d SOURCE TARGET", count)
	case count > inBackup && count%inBackup == 0:
		return fmt.Errorf("the backup has %d shards, but the cluster file has %d: set [shards] count = %[1]d, or convert the backup "+
			"by running the service's program with -split %[2]d SOURCE TARGET", inBackup, count)
	case count != inBackup:
		return fmt.Errorf("the backup has %d shards, which can only be multiplied: set [shards] count = %[1]d in the cluster file", inBackup)
	case count > 0 && len(m.Voters) < m.Shards.Replicas:
		return fmt.Errorf("each shard needs %d replicas, but the cluster file has only %d members without join = true",
			m.Shards.Replicas, len(m.Voters))
	}
	return nil
}

// Placement returns the catalog command that records the voters of each shard and the zones, or nil for an unsharded cluster.
// The generation must depend on it, so that members with different placements reject each other.
func (m *Target) Placement() []byte {
	if m.Shards.Count == 0 {
		return nil
	}
	return apply.BootstrapShards(placement.Initial(m.Shards, m.Voters), m.Shards.Zones)
}

// membersOf returns the configuration of a group in the new cluster.
func (w *writer) membersOf(group uint64) *pb.ConfState {
	if shard.IsGroup(group, w.Shards.Count) {
		return &pb.ConfState{Voters: w.shardVoters[group-shard.FirstGroup]}
	}
	return &pb.ConfState{Voters: slices.Sorted(slices.Values(w.Voters))}
}
