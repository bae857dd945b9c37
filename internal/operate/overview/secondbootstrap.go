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
			if b := &answers[j]; isRegistered(b) && knowsOtherDirectory(a, b) && knowsOtherDirectory(b, a) {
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
	self, _ := g.Membership.Find(a.Status.Self.ID)
	return self != nil && self.Incarnation != 0 && self.Incarnation == a.Status.Self.Incarnation
}

// knowsOtherDirectory reports whether the membership of a has the member of b with another data directory than b runs on.
func knowsOtherDirectory(a, b *Answer) bool {
	known, _ := a.Group(firstGroup).Membership.Find(b.Status.Self.ID)
	return known != nil && known.Incarnation != 0 && known.Incarnation != b.Status.Self.Incarnation
}
