// Package balance spreads the leaderships of the groups over the members of a cluster.
//
// Each member makes its own [Plan] from what it knows, and its [Balancer] carries out only its own part: it requests
// the leaderships that it should have, and never gives one away. So a member that is not ready, or is being drained,
// gets none, and the others need not know why. Members with the same knowledge make the same plan. Where the plans
// differ, a leadership moves once too often, and the next plan starts from the result.
package balance

import (
	"cmp"
	"slices"
)

// Rank is the priority of a member as a leader.
type Rank int

// The ranks. A member leads only groups in which no reachable voter has a higher one.
const (
	Spared Rank = iota - 1
	Normal
	Preferred
)

// Group is what a member knows of a group.
type Group struct {
	ID     uint64
	Leader uint64 // 0 = none is known
	Voters []uint64
}

// Members has the rank of each member, and says whether it can take a leadership now: it is reachable, and not slow.
type Members struct {
	Rank map[uint64]Rank // of those that are not Normal
	Up   func(id uint64) bool
}

// Move gives a group another leader.
type Move struct{ Group, From, To uint64 }

// Plan returns the moves after which no voter leads many more groups than another of its rank, in the order of the
// groups. There are none for a group without a leader: an election is under way.
func Plan(groups []Group, members Members) (moves []Move) {
	groups = slices.SortedFunc(slices.Values(groups), func(a, b Group) int { return cmp.Compare(a.ID, b.ID) })
	leads := map[uint64]int{}
	for _, g := range groups {
		leads[g.Leader]++
	}
	for _, g := range groups {
		if g.Leader == 0 || !slices.Contains(g.Voters, g.Leader) {
			continue
		}
		to, rank := g.Leader, members.Rank[g.Leader]
		for _, id := range slices.Sorted(slices.Values(g.Voters)) {
			switch r := members.Rank[id]; {
			case id == g.Leader || !members.Up(id) || r < rank:
			case r > rank, leads[id] < leads[to]:
				to, rank = id, r
			}
		}
		// A difference of one is as even as it gets, and a group that moved for it would move back.
		if rank > members.Rank[g.Leader] || leads[to]+1 < leads[g.Leader] {
			moves = append(moves, Move{g.ID, g.Leader, to})
			leads[g.Leader]--
			leads[to]++
		}
	}
	return moves
}
