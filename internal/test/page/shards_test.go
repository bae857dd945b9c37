package page

import (
	"errors"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// The status page shows the placement of shards while member 6 is down and shard 2 is moving to member 4.
func TestPlacementOfShards(t *testing.T) {
	m, common := admin.Membership{Group: 1, Version: 1}, admin.Sharding{Replicas: 3}
	for i, zone := range []string{"east", "north", "west", "east", "north", "west"} {
		m.Voters = append(m.Voters, admin.Member{ID: uint64(i + 1), Admin: "127.0.0.1:1"})
		common.Nodes = append(common.Nodes, admin.ShardNode{Member: m.Voters[i], Zone: zone})
	}
	stored := map[uint64][]admin.ShardReplica{5: {{Group: 2}}}
	for i := range uint64(24) {
		voters := []uint64{1 + i%2*3, 2 + i/2%2*3, 3 + i/4%2*3}
		common.Shards = append(common.Shards, admin.Shard{Group: i + 2, Leader: voters[i%3%2], Voters: voters})
		for _, id := range voters {
			stored[id] = append(stored[id], admin.ShardReplica{Group: i + 2, Ready: true, WriteRate: float64(i % 5 * 10), Bytes: 1 << 20})
		}
	}
	common.Shards[0].Learners = []uint64{4}
	responses := []overview.Response{{Member: m.Voters[5], Err: errors.New("connection refused")}}
	for _, member := range m.Voters[:5] {
		view := common
		view.Stored = stored[member.ID]
		responses = append(responses, overview.Response{Member: member, Status: &admin.Status{Self: member, State: admin.StateServing,
			Sharding: &view, Groups: []admin.Group{{Group: 1, Role: "follower", Leader: 1, Term: 2, Membership: m}}}})
	}
	responses[1].Group(1).Role = "leader"

	b := browse(t, fakeNode(t, responses), 1280)
	b.awaitText("header", "a shard may lose quorum")
	b.awaitText("#shards", "Shard 2: moving a replica to member 4")
	b.awaitText("#shards", "up to 120")
	for role, want := range map[string]int{"leader": 24, "voter": 36, "missing": 12, "learner": 1, "stray": 1} {
		if got := eval[int](b, `document.querySelectorAll(".placement .`+role+`").length`); got != want {
			t.Errorf("%d replicas are drawn as %s, want %d", got, role, want)
		}
	}
	b.checkNoOverflow()
	b.resize(360, 800)
	if eval[bool](b, `document.documentElement.scrollWidth > innerWidth`) {
		t.Error("the page scrolls horizontally at phone width, want only the grid to scroll")
	}
	b.checkConsole()
}
