package overview

import (
	"cmp"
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
		return errors.New("invalid status response")
	case cluster != "" && s.Cluster != cluster:
		return &StrangerError{fmt.Sprintf("response is from cluster %q, not %q", s.Cluster, cluster), 0}
	case member != 0 && s.Self.ID != member:
		return &StrangerError{fmt.Sprintf("response is from member %d", s.Self.ID), s.Self.ID}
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

// Newest is the membership of a group with the highest version, nil when no member has one. Versions of different histories are
// unrelated, so only one history counts, preferably one in which the group has a leader.
func Newest(answers []Answer, group uint64) *admin.Membership {
	var all, led []Answer
	for _, a := range answers {
		if g := a.Group(group); g != nil && len(g.Membership.Voters) > 0 {
			all = append(all, a)
			if g.Leader != 0 {
				led = append(led, a)
			}
		}
	}
	current := CurrentHistory(all)
	if len(led) > 0 {
		current = CurrentHistory(led)
	}
	var newest *admin.Membership
	for _, a := range all {
		if m := &a.Group(group).Membership; a.Status.History() == current && (newest == nil || m.Version > newest.Version) {
			newest = m
		}
	}
	return newest
}

// CurrentHistory returns the [admin.Status.History] of the oldest cluster of the latest generation. All answers must have a status.
func CurrentHistory(answers []Answer) string {
	if len(answers) == 0 {
		return ""
	}
	return slices.MinFunc(answers, func(a, b Answer) int {
		return cmp.Or(cmp.Compare(b.Status.Generation, a.Status.Generation), a.Status.Created.Compare(b.Status.Created))
	}).Status.History()
}

func isMember(membership *admin.Membership, id uint64) bool {
	m, _ := membership.Find(id)
	return m != nil
}
