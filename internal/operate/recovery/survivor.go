// Package recovery restarts a cluster that has permanently lost its quorum.
//
// # Safety
//
// The commit index of the lost members is unknown: the survivors may lack acknowledged writes, and may hold entries
// that were overwritten. Recovery guarantees only a single history from now on. Tools of this kind typically fail when
// members continue in both histories, when survivors disagree on the membership, or when a log is made to look newer
// than it is. To avoid this:
//
//   - one survivor, the target, continues alone. It gets the newest log of each group, by Raft's election rule: the
//     later term of the last entry, then the longer log. That log contains every entry that any survivor has marked as
//     committed. Where another survivor has the newest log of a group, the group is copied to the target.
//   - the membership change is an ordinary log entry, and is applied like any other. Its term is above all that the
//     survivors have seen.
//   - the target gets a new generation (package generation), so members of the previous generation are rejected
//     regardless of their data. They can only rejoin as new members without data.
//   - only the target is modified. The directories of the others are renamed.
//
// No node starts on the directory until all of this is on disk. An interrupted recovery can be repeated: it picks the
// same target and redoes its steps.
package recovery

import (
	"cmp"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// Survivor is a surviving member: a data directory, a running node, or both.
type Survivor struct {
	ID uint64 // member ID
	// ReplicaID is the Raft ID in the WAL (package replicaid). It is 0 for a running node, which reports only member IDs.
	ReplicaID, Incarnation uint64
	Cluster                string
	Generation             generation.ID // after an interrupted recovery, still the old generation
	UUID                   string        // cluster UUID; empty if unknown or if there is no data
	Root                   string        // the root UUID that the WAL records, if any
	Origin                 string        // distinguishes clusters bootstrapped by release 0.3; may be empty
	Dir                    string        // data directory, if available
	Admin                  string        // admin address, if the node is running
	Interrupted            bool          // Dir is the target of an unfinished recovery
	Ended                  string        // path of a WAL that the node archived, if any
	Groups                 map[uint64]*Group
}

// IsIntact reports whether the survivor has groups, and none of them is corrupted.
func (s *Survivor) IsIntact() bool {
	for _, g := range s.Groups {
		if g.Corruption != "" {
			return false
		}
	}
	return len(s.Groups) > 0
}

// Position is the last entry of a log.
type Position struct{ Term, Index uint64 }

// Compare orders logs by Raft's up-to-date rule.
func (p Position) Compare(other Position) int {
	return cmp.Or(cmp.Compare(p.Term, other.Term), cmp.Compare(p.Index, other.Index))
}

// Group describes a survivor's replica of a group.
type Group struct {
	Last   Position
	Term   uint64        // highest term seen
	Commit uint64        // commit index
	Until  time.Time     // replicated time at Commit; zero if unknown
	State  *pb.ConfState // configuration after the last entry; holds replica IDs if read from a WAL
	Leader uint64        // leader reported by a running node, or 0
	// Corruption describes any corruption. Unusable, if set, explains why the group cannot be recovered from this replica.
	Corruption, Unusable string
	// Shards is the number of shards in the catalog. It is set only for group 1 of a data directory.
	Shards int

	storedCommit uint64         // commit index in the hard state; exceeds Commit if entries were lost
	terms        []Position     // the first known entry of each term
	base         *snap.Manifest // snapshot that precedes the log, if one is needed
	ahead        *snap.Meta     // snapshot or on-disk state that is ahead of the log, which must be reset to it
	// skipTo is the position of a snapshot or on-disk state that replaces a gap in the log, or nil. The other fields describe the
	// log as if it were compacted up to there.
	skipTo *wal.Mark
	// hasAllEntries is set if skipTo replaces all that the log has lost.
	hasAllEntries bool
	// assumedFirst replaces the log's initial membership, if that is lost and no snapshot or state has a later one. A node cannot
	// start without one. assumedLast is the result of the log's membership changes. State is then empty, because it is unknown.
	assumedFirst, assumedLast *pb.ConfState
	// before maps the index of each configuration change in the log to the configuration that it replaces.
	before map[uint64]*pb.ConfState
	// isLogCorrupt is set if the log has lost data. Corruption also covers snapshots and states that a node can rebuild.
	isLogCorrupt bool
	// catalog is the list of groups after Last. It is nil for a running node, and empty except in group 1. If only the service can
	// read the state, it may lack the groups that were created before the log's first entry.
	catalog *apply.Catalog
	// hasCustomState is set if only the service can read the on-disk state, so that its applied index is unknown.
	hasCustomState bool
}

// termAt returns the term of an entry, 0 when it is not known.
func (g *Group) termAt(index uint64) uint64 {
	if index > g.Last.Index {
		return 0
	}
	for _, t := range slices.Backward(g.terms) {
		if t.Index <= index {
			return t.Term
		}
	}
	return 0
}

// members returns the sorted, distinct member IDs of replicas.
func members(replicas []uint64) []uint64 {
	list := replicaid.Members(replicas)
	slices.Sort(list)
	return slices.Compact(list)
}

// isAmong reports whether s is in ids, a list obtained from source. If both were read from logs, the replica ID must match too:
// another replica of the same member has not cast the same votes or acknowledged the same entries.
func (s *Survivor) isAmong(ids []uint64, source *Survivor) bool {
	if s.ReplicaID == 0 || source.ReplicaID == 0 {
		return slices.Contains(members(ids), s.ID)
	}
	return slices.Contains(ids, s.ReplicaID)
}

// ids returns the sorted IDs of all voters and learners.
func ids(state *pb.ConfState) []uint64 {
	list := slices.Concat(state.GetVoters(), state.GetVotersOutgoing(), state.GetLearners(), state.GetLearnersNext())
	slices.Sort(list)
	return slices.Compact(list)
}

// Members builds the configuration of a group from the report of a running node. leaving lists the outgoing voters of a joint
// configuration.
func Members(voters, leaving, learners []uint64) *pb.ConfState {
	state := &pb.ConfState{Voters: voters, Learners: learners}
	if len(leaving) > 0 {
		state.VotersOutgoing = slices.Concat(voters, leaving)
	}
	return state
}
