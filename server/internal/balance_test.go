package internal_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
	"github.com/connectraft/connect/server/internal/background/balance"
)

func up(uint64) bool { return true }

// groupsLedBy returns groups of three voters, of which member i+1 leads led[i].
func groupsLedBy(led ...int) (groups []balance.Group) {
	for i, n := range led {
		for range n {
			groups = append(groups, balance.Group{ID: uint64(len(groups) + 1), Leader: uint64(i + 1), Voters: []uint64{3, 1, 2}})
		}
	}
	return groups
}

// applyMoves applies the moves, and returns how many groups each of the three members then leads.
func applyMoves(t *testing.T, groups []balance.Group, moves []balance.Move) (led [3]int) {
	t.Helper()
	for _, m := range moves {
		g := &groups[m.Group-1]
		if g.Leader != m.From || m.To == m.From {
			t.Errorf("invalid move %+v while member %d leads", m, g.Leader)
		}
		g.Leader = m.To
	}
	for _, g := range groups {
		led[g.Leader-1]++
	}
	return led
}

func TestPlan(t *testing.T) {
	for _, test := range []struct {
		led   []int
		ranks map[uint64]balance.Rank
		up    func(uint64) bool
		want  [3]int
		moves int
	}{
		{led: []int{6, 0, 0}, want: [3]int{2, 2, 2}, moves: 4},
		{led: []int{2, 1, 1}, want: [3]int{2, 1, 1}},
		{led: []int{1, 0, 0}, want: [3]int{1, 0, 0}},
		{led: []int{5, 4, 0}, want: [3]int{3, 3, 3}, moves: 3},
		{led: []int{4, 4, 0}, up: func(id uint64) bool { return id != 3 }, want: [3]int{4, 4, 0}},
		{led: []int{3, 3, 3}, ranks: map[uint64]balance.Rank{2: balance.Preferred}, want: [3]int{0, 9, 0}, moves: 6},
		{led: []int{3, 3, 3}, ranks: map[uint64]balance.Rank{1: balance.Spared}, want: [3]int{0, 5, 4}, moves: 3},
		{led: []int{0, 4, 0}, ranks: map[uint64]balance.Rank{1: balance.Preferred, 3: balance.Spared},
			up: func(id uint64) bool { return id != 1 }, want: [3]int{0, 4, 0}},
		{led: []int{4, 0, 0}, ranks: map[uint64]balance.Rank{1: balance.Spared, 2: balance.Spared, 3: balance.Spared},
			want: [3]int{2, 1, 1}, moves: 2},
	} {
		t.Run(fmt.Sprint(test.led, test.ranks), func(t *testing.T) {
			if test.up == nil {
				test.up = up
			}
			groups, members := groupsLedBy(test.led...), balance.Members{Rank: test.ranks, Up: test.up}
			moves := balance.Plan(groups, members)
			if got := applyMoves(t, groups, moves); got != test.want || len(moves) != test.moves {
				t.Errorf("%d moves to %v, want %d to %v: %v", len(moves), got, test.moves, test.want, moves)
			}
			if again := balance.Plan(groups, members); len(again) > 0 {
				t.Errorf("second Plan = %v, want no moves", again)
			}
		})
	}
}

// Plan skips groups that have no leader, or whose leader is no longer a voter.
func TestPlanWithoutALeader(t *testing.T) {
	groups := []balance.Group{{ID: 1, Voters: []uint64{1, 2}}, {ID: 2, Leader: 3, Voters: []uint64{1, 2}},
		{ID: 3, Leader: 3, Voters: []uint64{1, 2}}}
	if moves := balance.Plan(groups, balance.Members{Up: up}); len(moves) > 0 {
		t.Error(moves)
	}
}

// On random clusters, repeated planning converges within a few rounds.
func TestPlanConverges(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		members := balance.Members{Rank: map[uint64]balance.Rank{}, Up: up}
		for id := range uint64(5) {
			members.Rank[id+1] = balance.Rank(random.IntN(3) - 1)
		}
		var groups []balance.Group
		for id := range 1 + random.IntN(60) {
			voters := random.Perm(5)[:1+random.IntN(5)]
			g := balance.Group{ID: uint64(id + 1), Leader: uint64(voters[0] + 1)}
			for _, v := range voters {
				g.Voters = append(g.Voters, uint64(v+1))
			}
			groups = append(groups, g)
		}
		rounds := 0
		for ; ; rounds++ {
			moves := balance.Plan(groups, members)
			if len(moves) == 0 || rounds > 20 {
				break
			}
			for _, m := range moves {
				groups[m.Group-1].Leader = m.To
			}
		}
		if rounds > 5 {
			t.Fatalf("no convergence after %d rounds: %+v, %+v", rounds, groups, members.Rank)
		}
	}
}
