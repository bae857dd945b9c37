// Package balance distributes group leadership evenly across the members of a cluster.
//
// Each member computes a [Plan] from its local view, and its [Balancer] executes only the transfers to that member. Because
// leadership is always requested and never pushed, a member that is not ready or is being drained receives none, without any
// coordination. Plans are deterministic. If views differ, the cost is an extra transfer, which the next plan takes into account.
package balance

import (
	"cmp"
	"slices"
)

// Rank is the priority of a member as a leader. It is an alias, because the Raft core uses the same ranks for a first election.
type Rank = int

// A member leads only groups in which no reachable voter has a higher rank.
const (
	Spared Rank = iota - 1
	Normal
	Preferred
)

// Group is a member's view of a group.
type Group struct {
	ID     uint64
	Leader uint64 // 0 if unknown
	Voters []uint64
}

// Members describes the candidates for leadership. Up reports whether a member is reachable and not slow.
type Members struct {
	Rank map[uint64]Rank // defaults to Normal
	Up   func(id uint64) bool
}

// Move is a leadership transfer.
type Move struct{ Group, From, To uint64 }

// Plan returns the transfers that even out leadership among voters of equal rank, ordered by group ID. It skips groups without a
// leader, because they are holding an election.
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
		// A difference of one cannot be improved, and trying would make leadership oscillate.
		if rank > members.Rank[g.Leader] || leads[to]+1 < leads[g.Leader] {
			moves = append(moves, Move{g.ID, g.Leader, to})
			leads[g.Leader]--
			leads[to]++
		}
	}
	return moves
}
