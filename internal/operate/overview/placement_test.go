package overview_test

import (
	"fmt"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// shardedResponses returns a healthy cluster with one shard on members 1 to 3. The last member leads group 1.
func shardedResponses(size uint64) (responses []overview.Response) {
	m := admin.Membership{Group: 1, Version: 1}
	var nodes []admin.ShardNode
	for i := range size {
		m.Voters = append(m.Voters, admin.Member{ID: i + 1, Admin: fmt.Sprint("127.0.0.1:", 7201+i)})
		nodes = append(nodes, admin.ShardNode{Member: m.Voters[i]})
	}
	for _, member := range m.Voters {
		view := &admin.Sharding{Nodes: nodes, Balanced: true, Shards: []admin.Shard{{Group: 2, Leader: 1, Voters: []uint64{1, 2, 3}}}}
		if member.ID <= 3 {
			view.Stored = []admin.ShardReplica{{Group: 2, Ready: true}}
		}
		responses = append(responses, overview.Response{Member: member, Status: &admin.Status{
			Self: member, State: admin.StateServing, Sharding: view,
			Groups: []admin.Group{{Group: 1, Role: "follower", Leader: size, Term: 2, Membership: m}}}})
	}
	responses[size-1].Group(1).Role = "leader"
	return responses
}

// Five healthy members have one shard on members 1 to 3. Each case edits their responses and checks the shard's reported state.
func TestShardStates(t *testing.T) {
	denied := &admin.Error{Kind: admin.KindDenied}
	for _, test := range []struct {
		name           string
		edit           func(a *overview.Response)
		state, verdict string
		settled        bool
	}{
		{"healthy", func(*overview.Response) {}, overview.ShardOK, "<nil>", true},
		{"rebalance pending", func(a *overview.Response) { a.Status.Sharding.Balanced = false }, overview.ShardOK, "<nil>", false},
		{"stray replicas", func(a *overview.Response) { a.Status.Sharding.Stored = []admin.ShardReplica{{Group: 2, Ready: true}} },
			overview.ShardOK, "<nil>", false},
		{"diverged", func(a *overview.Response) { a.Status.Differing = []uint64{2} },
			overview.ShardDiverged, "the cluster is available, but members 1 2 3 4 5 have diverged", true},
		{"lost replica", func(a *overview.Response) { a.Status.Sharding.Shards[0].Lost = []uint64{3} },
			overview.ShardDegraded, "the cluster is available, but 1 of 5 members are not healthy", false},
		{"no leader", func(a *overview.Response) { a.Status.Sharding.Stored = nil },
			overview.ShardNoLeader, "1 of 1 shards are unavailable", false},
		{"voters deny access", func(a *overview.Response) {
			if a.Member.ID <= 3 {
				a.Status, a.Err = nil, denied
			}
		}, overview.ShardUnknown, "the cluster is available, but 3 of 5 members are not healthy", false},
	} {
		responses := shardedResponses(5)
		for i := range responses {
			test.edit(&responses[i])
		}
		p, verdict := overview.PlacementOf(responses), fmt.Sprint(overview.Verdict(overview.Rows(responses, 1)))
		if p.Shards[0].State != test.state || verdict != test.verdict || p.Settled != test.settled {
			t.Errorf("%s: unexpected State = %q, verdict = %q, Settled = %v", test.name, p.Shards[0].State, verdict, p.Settled)
		}
	}
}
