// Package recovery lets a cluster go on whose majority is lost for good.
//
// # What is safe about it
//
// Nothing can tell what the lost members had committed: the survivors may lack acknowledged writes, and may have
// entries that were replaced. What can be kept is one history from now on. The accidents that such tools are known
// for come from members that go on in both histories, from memberships that differ between survivors, and from logs
// that were made to look newer than they are. So here
//
//   - one survivor goes on alone. It has the newest log of each group, by the rule by which raft votes: the later
//     term of the last entry, then the longer log. Every entry that any survivor knows to be committed is in that log.
//     Where others know more about a group, it is copied from them.
//   - the change of the members is an entry of its log, like any other, and whatever follows from the members does so
//     as usual. It has a term above all that the survivors know.
//   - the survivor gets a new generation (package generation): members of the life before are refused, whatever they
//     have and whenever they come back. They can only join again as new members without data.
//   - no survivor is changed but the one that goes on. The directories of the others are renamed.
//
// Until all of this is on the disk no node starts on the directory, and the recovery can be repeated: it takes the same
// directory and does again what it had done.
package recovery

import (
	"cmp"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/operate/generation"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/snap"
)

// Survivor is what is left of a member: a data directory, a running node, or both.
type Survivor struct {
	ID uint64 // of the member
	// Life is the id in its log (package lifeid); 0 for a running node, which tells members only.
	Life, Incarnation uint64
	Cluster           string
	Generation        generation.ID // before a recovery that was interrupted
	Dir               string        // "" = not at hand
	Admin             string        // of a running node; "" = none runs
	Interrupted       bool          // Dir is that of a recovery that has not ended
	Ended             string        // an earlier log in Dir, which the node has given up; "" = none
	Groups            map[uint64]*Group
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
	State  *pb.ConfState // the members after the last entry: their lives if it was read from a log
	Leader uint64        // that a running node knows; 0 = none
	// Damage says what cannot be read; "" = nothing. Unusable says why the group cannot go on from here at all.
	Damage, Unusable string

	knew  uint64         // Commit, before it lost entries
	terms []Position     // the first known entry of each term
	base  *snap.Manifest // the snapshot that the log goes on from, if it needs one
	ahead *snap.Meta     // a snapshot, or state on disk, that has more than the log: the log is to begin after it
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

// members returns the members of some lives, each once and in order.
func members(lives []uint64) []uint64 {
	list := lifeid.Members(lives)
	slices.Sort(list)
	return slices.Compact(list)
}

// isAmong reports whether a survivor is one of the ids that another one knows. Between two logs it has to be the very life: another
// one of the same member has not made the same promises.
func (s *Survivor) isAmong(ids []uint64, knownBy *Survivor) bool {
	if s.Life == 0 || knownBy.Life == 0 {
		return slices.Contains(members(ids), s.ID)
	}
	return slices.Contains(ids, s.Life)
}

// ids returns everybody in a configuration, in order.
func ids(state *pb.ConfState) []uint64 {
	list := slices.Concat(state.GetVoters(), state.GetVotersOutgoing(), state.GetLearners(), state.GetLearnersNext())
	slices.Sort(list)
	return slices.Compact(list)
}

// Members is the configuration of a group as a running node tells it. leaving are those that vote until a change
// has ended.
func Members(voters, leaving, learners []uint64) *pb.ConfState {
	state := &pb.ConfState{Voters: voters, Learners: learners}
	if len(leaving) > 0 {
		state.VotersOutgoing = slices.Concat(voters, leaving)
	}
	return state
}
