package config

import (
	"fmt"
	"strconv"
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
		{"count", number(&s.Count, 1, shard.CountMax)},
		{"replicas", replicaCount(&s.Replicas)},
		{"dead_after", duration(&s.DeadAfter, time.Second, 24*time.Hour)},
	}
}

// replicaCount is 3 or 5. Four replicas would tolerate no more failures than three.
func replicaCount(field *int) value {
	parse := func(n int64) (int, bool) { return int(n), n == 3 || n == 5 }
	return newValue(field, "3 or 5", parse, strconv.Itoa)
}

// checkShards requires a count in [shards], and enough members for the replicas of a shard.
func (l *loader) checkShards() {
	const count = shardsTable + ".count"
	if l.hasTable(shardsTable) {
		l.requireKeys(shardsTable, "count")
	}
	if members, replicas := len(l.config.Members), l.config.Shards.Replicas; l.good[count] && members < replicas {
		l.report(shardsTable, "too few members", fmt.Sprintf("at least %d [[member]] tables, one for each replica of a shard", replicas))
	}
}
