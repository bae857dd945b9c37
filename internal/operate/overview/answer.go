package overview

import (
	"errors"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// Answer is a member's status, or the error from asking for it.
type Answer struct {
	Member admin.Member // as the others or the cluster file have it; ID is 0 if no member names it
	Status *admin.Status
	Err    error
}

// Group returns the member's status of a group; nil if the group does not run there or was not asked for.
func (a *Answer) Group(id uint64) *admin.Group {
	if a.Status == nil {
		return nil
	}
	i := slices.IndexFunc(a.Status.Groups, func(g admin.Group) bool { return g.Group == id })
	if i < 0 {
		return nil
	}
	return &a.Status.Groups[i]
}

// IsOut reports whether the node is no longer a member of any group.
func (a *Answer) IsOut() bool {
	return a.Status != nil && (a.Status.State == admin.StateRefused ||
		a.Status.State == admin.StateRemoved && a.Status.Summary.Groups == 0)
}

// isStarting reports whether the node is still reading its data. Err says how far it is.
func (a *Answer) isStarting() bool {
	e, ok := errors.AsType[*admin.Error](a.Err)
	return ok && e.Kind == admin.KindOverloaded
}

// Check returns an error if a status is not that of the member that was asked. An id of 0 or an empty name of the
// cluster matches any.
func Check(s *admin.Status, member uint64, cluster string) error {
	switch {
	case s.Self.ID == 0:
		return errors.New("answered something that is no status")
	case cluster != "" && s.Cluster != cluster:
		return &StrangerError{fmt.Sprintf("answered for the cluster %q, not %q", s.Cluster, cluster), 0}
	case member != 0 && s.Self.ID != member:
		return &StrangerError{fmt.Sprintf("answered as member %d", s.Self.ID), s.Self.ID}
	}
	return nil
}

// StrangerError says that another node than the expected one answers at an address.
type StrangerError struct {
	text string
	ID   uint64 // the unexpected id that the node reports; 0 = the id is right, but the cluster is another one
}

func (e *StrangerError) Error() string { return e.text }

// OneForEach keeps one answer for each member, and prefers answers that have a status.
func OneForEach(answers []Answer) []Answer {
	var list []Answer
	seen := make(map[uint64]int)
	for _, a := range answers {
		if a.Status != nil {
			a.Member.ID = a.Status.Self.ID
		}
		at, twice := seen[a.Member.ID]
		switch {
		case a.Member.ID == 0:
			list = append(list, a)
		case !twice:
			seen[a.Member.ID] = len(list)
			list = append(list, a)
		case list[at].Status == nil && a.Status != nil:
			list[at] = a
		}
	}
	return list
}

// Newest is the membership of a group with the highest version, nil when no member has one. A node from before a restore may know
// a higher version than the cluster has, so only one generation counts.
func Newest(answers []Answer, group uint64) *admin.Membership {
	var membership *admin.Membership
	current := generationOf(answers, group)
	for i := range answers {
		g := answers[i].Group(group)
		if g != nil && len(g.Membership.Voters) > 0 && answers[i].Status.Generation == current &&
			(membership == nil || g.Membership.Version > membership.Version) {
			membership = &g.Membership
		}
	}
	return membership
}

// generationOf returns the latest generation in which the group has a leader, else the latest one.
func generationOf(answers []Answer, group uint64) (generation string) {
	isLed := false
	for i := range answers {
		g := answers[i].Group(group)
		switch {
		case g == nil || len(g.Membership.Voters) == 0:
		case g.Leader != 0 && !isLed:
			generation, isLed = answers[i].Status.Generation, true
		case g.Leader != 0 == isLed:
			generation = max(generation, answers[i].Status.Generation)
		}
	}
	return generation
}

func isMember(membership *admin.Membership, id uint64) bool {
	m, _ := membership.Find(id)
	return m != nil
}
