package admin

// Sharding is one node's view of a sharded cluster. All node IDs are member IDs.
type Sharding struct {
	// Replicas is the number of voters of each shard.
	Replicas int `json:"replicas"`
	// Nodes lists the voters of group 1.
	Nodes []ShardNode `json:"nodes"`
	// Shards is the node's shard map, which may be stale. It has one element for each shard, in order.
	Shards []Shard `json:"shards"`
	// Balanced is set if the planner would start no move for this map, even if all nodes were healthy.
	Balanced bool `json:"balanced"`
	// NoTarget lists the shards that must replace a voter, but have no node to move it to. Only the planner's node reports it.
	NoTarget []uint64 `json:"no_target,omitempty"`
	// Stored lists the replicas on this node, including those that await eviction.
	Stored []ShardReplica `json:"stored"`
}

// ShardNode is a member that can store shards.
type ShardNode struct {
	Member
	Zone            string `json:"zone,omitempty"`
	Decommissioning bool   `json:"decommissioning,omitempty"`
}

// Shard is the membership and leader of a shard.
type Shard struct {
	Group    uint64   `json:"group"`
	Version  uint64   `json:"version"`
	Term     uint64   `json:"term"`
	Leader   uint64   `json:"leader"`
	Voters   []uint64 `json:"voters"`
	Learners []uint64 `json:"learners,omitempty"`
	// Outgoing lists the old voters of a joint configuration.
	Outgoing []uint64 `json:"outgoing,omitempty"`
	// Lost lists the voters whose replica no longer exists, because the member has lost its disk or was removed.
	Lost []uint64 `json:"lost,omitempty"`
}

// ShardReplica is a node's replica of a shard.
type ShardReplica struct {
	Group uint64 `json:"group"`
	Ready bool   `json:"ready"`
	// Bytes is the size of the on-disk state, or else of the latest snapshot, plus that of the log.
	Bytes int64 `json:"bytes"`
	// WriteRate is the recent rate of commands that this replica committed as the leader.
	WriteRate float64 `json:"writes_per_second"`
	// Transfers and Effects are as in Group.
	Transfers []SnapshotTransfer `json:"transfers,omitempty"`
	Effects   []Effect           `json:"effects,omitempty"`
}
