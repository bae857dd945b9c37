// Package recovery restarts a cluster whose majority is permanently lost.
//
// # Safety
//
// What the lost members had committed cannot be known: the survivors may lack acknowledged writes, and may have entries
// that were overwritten. Recovery guarantees only a single history from now on. Tools of this kind typically fail when
// members continue in both histories, when survivors disagree on the membership, or when a log is made to look newer
// than it is. So here
//
//   - one survivor, the target, continues alone. It gets the newest log of each group, by raft's rule for votes: the
//     later term of the last entry, then the longer log. That log has every entry that any survivor knows to be
//     committed. Where another survivor has the newest log of a group, the group is copied to the target.
//   - the membership change is an ordinary log entry, and is applied like any other. Its term is above all that the
//     survivors know.
//   - the target gets a new generation (package generation), so members of the previous generation are refused,
//     whatever they have and whenever they return. They can only rejoin as new members without data.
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

	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/snap"
)

// Survivor is what is left of a member: a data directory, a running node, or both.
type Survivor struct {
	ID uint64 // of the member
	// ReplicaID is the id in its log (package replicaid); 0 for a running node, which reports only member ids.
	ReplicaID, Incarnation uint64
	Cluster                string
	Generation             generation.ID // after an interrupted recovery, still the old generation
	UUID                   string        // of its cluster; "" = not known, or it has no data
	Origin                 string        // distinguishes clusters that release 0.3 has bootstrapped; "" = none
	Dir                    string        // "" = the directory is not available
	Admin                  string        // of a running node; "" = none runs
	Interrupted            bool          // Dir is the target of an unfinished recovery
	Ended                  string        // an earlier log in Dir, which the node has given up; "" = none
	Groups                 map[uint64]*Group
}

// IsWhole reports whether the survivor has groups, and none of them is damaged.
func (s *Survivor) IsWhole() bool {
	for _, g := range s.Groups {
		if g.Damage != "" {
			return false
		}
	}
	return len(s.Groups) > 0
}

// Position is the last entry of a log.
type Position struct{ Term, Index uint64 }

// Compare orders logs as raft does when it votes.
func (p Position) Compare(other Position) int {
	return cmp.Or(cmp.Compare(p.Term, other.Term), cmp.Compare(p.Index, other.Index))
}

// Group is what a survivor has of a group.
type Group struct {
	Last   Position
	Term   uint64        // the highest that it has heard of
	Commit uint64        // up to here it knows the entries to be committed
	Until  time.Time     // replicated time of the last of these; zero = not known
	State  *pb.ConfState // the members after the last entry: their replica IDs if it was read from a log
	Leader uint64        // as a running node reports it; 0 = none
	// Damage says what cannot be read; "" = nothing. Unusable says why the group cannot go on from here at all.
	Damage, Unusable string
	// Shards is the number of shards in the catalog. It is set only for group 1 of a data directory.
	Shards int

	knew  uint64         // Commit, before it lost entries
	terms []Position     // the first known entry of each term
	base  *snap.Manifest // the snapshot that the log goes on from, if it needs one
	ahead *snap.Meta     // a snapshot, or state on disk, that has more than the log: the log is to begin after it
	// before maps the index of each configuration change in the log to the configuration that it replaces.
	before map[uint64]*pb.ConfState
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

// members returns the members of some replicas, each once and in order.
func members(replicas []uint64) []uint64 {
	list := replicaid.Members(replicas)
	slices.Sort(list)
	return slices.Compact(list)
}

// isAmong reports whether s is among the ids that knownBy knows. If both were read from logs, the replica ID must match too:
// another replica of the same member has not cast the same votes or acknowledged the same entries.
func (s *Survivor) isAmong(ids []uint64, knownBy *Survivor) bool {
	if s.ReplicaID == 0 || knownBy.ReplicaID == 0 {
		return slices.Contains(members(ids), s.ID)
	}
	return slices.Contains(ids, s.ReplicaID)
}

// ids returns everybody in a configuration, in order.
func ids(state *pb.ConfState) []uint64 {
	list := slices.Concat(state.GetVoters(), state.GetVotersOutgoing(), state.GetLearners(), state.GetLearnersNext())
	slices.Sort(list)
	return slices.Compact(list)
}

// Members builds the configuration of a group from the report of a running node. leaving are the members that vote
// until a joint change has ended.
func Members(voters, leaving, learners []uint64) *pb.ConfState {
	state := &pb.ConfState{Voters: voters, Learners: learners}
	if len(leaving) > 0 {
		state.VotersOutgoing = slices.Concat(voters, leaving)
	}
	return state
}
