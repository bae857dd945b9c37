package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// aboutSecondBootstrap returns the only advice if the members run on the data directories of two bootstraps, else nil. This happens
// when all nodes start before their volumes are mounted, and one is then restarted on its volume. The rejected node may have the
// only copy of the data, so it must not be told to start on an empty directory.
func aboutSecondBootstrap(answers []Answer) []Advice {
	for i := range answers {
		a := &answers[i]
		if a.Status == nil || a.Status.State != admin.StateRefused || !isRegistered(a) {
			continue
		}
		var conflicting []uint64
		for j := range answers {
			if b := &answers[j]; isRegistered(b) && haveNoCommonDirectory(a, b) {
				conflicting = append(conflicting, b.Status.Self.ID)
			}
		}
		if len(conflicting) == 0 {
			continue
		}
		slices.Sort(conflicting)
		return []Advice{{Situation: TwoClusters, Member: a.Status.Self.ID, Text: fmt.Sprintf("Node %d and members %s have data from "+
			"two clusters with the same id. One was probably bootstrapped by mistake, for example before the volumes were mounted. "+
			"Delete no directory and replace no member. Restart the nodes of the newer cluster on their former directories: see "+
			"\"A new cluster by mistake\" in docs/incidents.md.", a.Status.Self.ID, IDs(conflicting))}}
	}
	return nil
}

// isRegistered reports whether a node's own membership has the node's data directory. Restored and recovered nodes do not
// count: generations tell their clusters apart.
func isRegistered(a *Answer) bool {
	g := a.Group(firstGroup)
	if g == nil || a.Status.Generation != "" {
		return false
	}
	self := a.Status.Self
	return self.Incarnation != 0 && self.Incarnation == incarnationIn(&g.Membership, self.ID)
}

// haveNoCommonDirectory reports whether each of two nodes has the other's member registered, and their memberships agree on
// no data directory. A replaced directory of the same cluster still shares the members that were not replaced.
func haveNoCommonDirectory(a, b *Answer) bool {
	ofA, ofB := &a.Group(firstGroup).Membership, &b.Group(firstGroup).Membership
	if incarnationIn(ofA, b.Status.Self.ID) == 0 || incarnationIn(ofB, a.Status.Self.ID) == 0 {
		return false
	}
	return !slices.ContainsFunc(slices.Concat(ofA.Voters, ofA.Learners), func(m admin.Member) bool {
		return m.Incarnation != 0 && m.Incarnation == incarnationIn(ofB, m.ID)
	})
}

// incarnationIn returns the registered incarnation of a member, or 0.
func incarnationIn(m *admin.Membership, id uint64) uint64 {
	if member, _ := m.Find(id); member != nil {
		return member.Incarnation
	}
	return 0
}
