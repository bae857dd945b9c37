package internal_test

import (
	"math/rand/v2"
	"testing"

	"github.com/connectraft/connect/server/internal/background/balance"
)

func TestPlanShardsSpreadsLeadersExactly(t *testing.T) {
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		// Each group has three neighbors on a ring of six members, so opposite members share no group.
		var groups []balance.Group
		for id := range uint64(24) {
			voters := []uint64{id%6 + 1, (id+1)%6 + 1, (id+2)%6 + 1}
			groups = append(groups, balance.Group{ID: id, Leader: voters[random.IntN(3)], Voters: voters})
		}
		for range 10 {
			for _, move := range balance.PlanShards(groups, balance.Members{Up: up}) {
				groups[move.Group].Leader = move.To
			}
		}
		var leads [6]int
		for _, g := range groups {
			leads[g.Leader-1]++
		}
		if moves := balance.PlanShards(groups, balance.Members{Up: up}); leads != [6]int{4, 4, 4, 4, 4, 4} || len(moves) > 0 {
			t.Errorf("seed %d: leader counts %v, remaining moves %v", seed, leads, moves)
		}
	}
}
