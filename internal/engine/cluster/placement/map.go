package placement

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Map is one node's view of where the shards are. It is immutable. Every membership in it was committed, but may be out of date,
// so safety must not depend on the map.
type Map struct {
	// Nodes holds the latest report of this node and of each live peer, by replica ID.
	Nodes map[uint64]*Report
	// Shards holds the newest known state of each shard, by group ID.
	Shards map[uint64]Shard
}

// Report is what a node gossips about itself.
type Report struct {
	// DiskFull is true if the node rejects writes for lack of disk space or memory.
	DiskFull bool
	// Replicas lists the node's shard replicas, sorted by group.
	Replicas []Replica
	// Silence holds, by replica ID, how long the node has not heard from the members of its groups. It omits live members.
	Silence map[uint64]time.Duration
}

// Replica is a replica's view of its shard. Version is 0 if the replica has no membership yet. Term and Leader are 0 if the
// replica is not running, or is not a member.
type Replica struct {
	Shard
	// Applied is the replica's applied index.
	Applied uint64
	// SnapshotBytes is how much of an incoming snapshot the replica has received, plus how much of it the replica has restored.
	SnapshotBytes uint64
	// CaughtUp is true once the replica has served a linearizable read. Until then, promoting it would make its node unready.
	CaughtUp bool
}

// Shard returns the newest known state of a shard. It reports false if no replica has reported a membership yet.
func (m *Map) Shard(group uint64) (Shard, bool) {
	s, ok := m.Shards[group]
	return s, ok
}

// Replica returns the node's replica of a shard, if it has one. r may be nil.
func (r *Report) Replica(group uint64) (Replica, bool) {
	if r == nil {
		return Replica{}, false
	}
	i, ok := slices.BinarySearchFunc(r.Replicas, group, func(r Replica, group uint64) int { return cmp.Compare(r.Group, group) })
	if !ok {
		return Replica{}, false
	}
	return r.Replicas[i], true
}

// Next returns the map that follows m, given the current reports. For each shard the highest version wins, then the highest term,
// then a known leader.
//
// A membership is retained when the nodes that reported it fall silent, so versions never decrease. Its term and leader are not: the
// term of a dead candidate would hide the leader that the other replicas still follow.
func (m *Map) Next(nodes map[uint64]*Report) *Map {
	next := &Map{Nodes: nodes, Shards: make(map[uint64]Shard, len(m.Shards))}
	for group, s := range m.Shards {
		s.Term, s.Leader = 0, 0
		next.Shards[group] = s
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		for _, r := range nodes[id].Replicas {
			known := next.Shards[r.Group]
			order := cmp.Or(cmp.Compare(r.Version, known.Version), cmp.Compare(r.Term, known.Term), cmp.Compare(r.Leader, known.Leader))
			if order > 0 {
				next.Shards[r.Group] = r.Shard
			}
		}
	}
	return next
}

// HasBetterNode reports whether clients should avoid a node whose replica of a shard is stuck at the given applied index. That is so
// if the shard has continued without the replica, and some node has no stopped voter in a shard that has a leader.
func (m *Map) HasBetterNode(group, applied uint64) bool {
	if leader, _ := m.Nodes[m.Shards[group].Leader].Replica(group); leader.Applied <= applied {
		return false
	}
	for id, report := range m.Nodes {
		isStoppedVoter := func(r Replica) bool {
			s := m.Shards[r.Group]
			return r.Term == 0 && s.Leader != 0 && slices.Contains(s.Voters, id)
		}
		if !slices.ContainsFunc(report.Replicas, isStoppedVoter) {
			return true
		}
	}
	return false
}
