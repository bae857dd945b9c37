// Package placement decides which nodes store which shards. It has no state, and does no I/O.
package placement

import (
	"slices"
	"time"
)

// Config is a node's sharding configuration. The zero value means that the cluster is not sharded.
type Config struct {
	// Count is the number of shards, and Replicas the number of voters of each.
	Count, Replicas int
	// DeadAfter is how long a node may be silent, or a learner may make no progress, before the planner replaces it.
	DeadAfter time.Duration
	// Zones maps the ID of each configured member to its zone, if it has one.
	Zones map[uint64]string
	// Keys maps the name of each keyed command to its key declaration; see typed.Declaration.KeySignature.
	Keys map[string]string
}

// Shard is the membership and leader of a shard, as one of its replicas reported them. All IDs except Group are replica IDs.
type Shard struct {
	Group uint64
	// Version is the log index of the last configuration change.
	Version uint64
	Term    uint64
	// Leader is 0 if the leader is unknown.
	Leader uint64
	// Voters and Learners are sorted. Outgoing holds the old voters of a joint configuration, and is empty otherwise.
	Voters, Learners, Outgoing []uint64
}

// Lists reports whether a replica is a member of the shard, in any role.
func (s Shard) Lists(replica uint64) bool {
	return slices.Contains(s.Voters, replica) || slices.Contains(s.Learners, replica) || slices.Contains(s.Outgoing, replica)
}
