package placement

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// Step is one configuration change of a shard. It applies only to the membership with the given Version.
//
//	Add only:    adds a learner
//	Remove only: removes a learner
//	both:        promotes the learner Add and removes the voter Remove, by joint consensus
type Step struct{ Group, Version, Add, Remove uint64 }

// IsSwap reports whether the step replaces a voter.
func (s Step) IsSwap() bool { return s.Add != 0 && s.Remove != 0 }

// Check returns an error unless the step fits the given voters and learners, and leaves replicas voters on distinct members.
// Raft does not check roles: it would demote a voter that is added as a learner, and ignore the removal of an unknown replica.
func (s Step) Check(voters, learners []uint64, replicas int) error {
	var fits bool
	after := slices.Clone(voters)
	switch {
	case s.IsSwap():
		fits = slices.Contains(learners, s.Add) && slices.Contains(voters, s.Remove)
		after = append(slices.DeleteFunc(after, func(id uint64) bool { return id == s.Remove }), s.Add)
	case s.Add != 0:
		fits = len(learners) == 0 && !slices.Contains(voters, s.Add)
	default:
		fits = slices.Contains(learners, s.Remove)
	}
	if !fits {
		return fmt.Errorf("the step does not apply to voters %v and learners %v", voters, learners)
	}
	members := replicaid.Members(after)
	slices.Sort(members)
	if len(after) != replicas || len(slices.Compact(members)) != replicas {
		return fmt.Errorf("the step leaves voters %v instead of %d voters on distinct members", after, replicas)
	}
	return nil
}
