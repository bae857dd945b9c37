package config

import (
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/engine/shard"
)

// Shards configures sharding, which partitions the keys of a typed service across Raft groups. Count and Replicas are fixed when
// the cluster is bootstrapped or restored. A node that is configured with different values stops with an error.
type Shards struct {
	// Count is the number of shards, at most 256. Zero disables sharding.
	Count int
	// Replicas is the number of nodes that store each shard: 3 or 5.
	Replicas int
	// DeadAfter is how long a node may be unreachable before its replicas are moved to other nodes. It also limits how long a move
	// may make no progress.
	DeadAfter time.Duration
}

const shardsTable = "shards"

func (s *Shards) settings() []setting {
	return []setting{
		{"count", number[int]{&s.Count, 1, shard.CountMax}},
		{"replicas", replicaCount{number[int]{&s.Replicas, 3, 5}}},
		{"dead_after", duration{&s.DeadAfter, time.Second, 24 * time.Hour}},
	}
}

// replicaCount is 3 or 5. Four replicas would tolerate no more failures than three.
type replicaCount struct{ number[int] }

func (r replicaCount) set(v any) bool { return v != int64(4) && r.number.set(v) }
func (r replicaCount) want() string   { return "3 or 5" }

// zone is the optional name of a failure domain. It has the syntax of a cluster ID.
type zone struct{ clusterID }

// checkShards requires a count in [shards], and enough members for the replicas of a shard.
func (l *loader) checkShards() {
	const count = shardsTable + ".count"
	if _, isSet := l.good[count]; !isSet && l.places[shardsTable].Line != 0 {
		l.missing(shardsTable, l.setting(count))
	}
	if members, replicas := len(l.config.Members), l.config.Shards.Replicas; l.good[count] && members < replicas {
		l.report(shardsTable, "too few members", fmt.Sprintf("at least %d [[member]] tables, one for each replica of a shard", replicas))
	}
}
