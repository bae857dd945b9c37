package balance

import (
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/private"
)

// shardedPeriod replaces Period in a sharded cluster, where a new node does little work until it leads its share of the shards.
const shardedPeriod = 2 * time.Second

// plan returns the transfers for all known groups. Shards are balanced separately from group 1, which serves no clients.
func (b *Balancer) plan() []Move {
	count, members := b.backend.Config.Shards.Count, b.members()
	others := slices.DeleteFunc(b.groups(), func(g Group) bool { return shard.IsGroup(g.ID, count) })
	// The local replicas would show only some of the leaders, so use the shard map.
	var shards []Group
	for _, id := range shard.Groups(count) {
		s, _ := private.Of(b.backend.Node).ShardMap().Shard(id)
		g := Group{ID: id, Leader: replicaid.Member(s.Leader)}
		// A moving shard keeps its leader. Otherwise leadership could return to the voter that is being removed.
		if len(s.Learners) == 0 && len(s.Outgoing) == 0 {
			g.Voters = replicaid.Members(s.Voters)
		}
		shards = append(shards, g)
	}
	return append(Plan(others, members), PlanShards(shards, members)...)
}

// PlanShards is Plan for groups that have different voters. A member may lead two more groups than another member, although none of
// these groups has a voter there. Leaderships must then move along a chain of members. If Plan has no moves, PlanShards returns the
// first move of the shortest chain, so that the chain in the next plan is shorter.
func PlanShards(groups []Group, members Members) []Move {
	if moves := Plan(groups, members); len(moves) > 0 {
		return moves
	}
	leads, movesFrom := map[uint64]int{}, map[uint64][]Move{}
	type chain struct {
		first Move
		end   uint64
	}
	var queue []chain
	for _, g := range groups {
		leads[g.Leader]++
		for _, id := range g.Voters {
			if g.Leader != 0 && id != g.Leader && members.Up(id) && members.Rank[id] == members.Rank[g.Leader] {
				move := Move{g.ID, g.Leader, id}
				movesFrom[g.Leader] = append(movesFrom[g.Leader], move)
				queue = append(queue, chain{move, id})
			}
		}
	}
	// This is a breadth-first search from all members at once.
	visited := map[[2]uint64]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		c := queue[0]
		if leads[c.end]+1 < leads[c.first.From] {
			return []Move{c.first}
		}
		if ends := [2]uint64{c.first.From, c.end}; !visited[ends] {
			visited[ends] = true
			for _, next := range movesFrom[c.end] {
				queue = append(queue, chain{c.first, next.To})
			}
		}
	}
	return nil
}
