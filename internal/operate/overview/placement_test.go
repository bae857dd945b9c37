package overview

import (
	"fmt"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
)

// shardedResponses returns a healthy cluster with one shard on members 1 to 3. The last member leads group 1.
func shardedResponses(size uint64) (responses []Response) {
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
		responses = append(responses, Response{Member: member, Status: &admin.Status{Self: member, State: admin.StateServing, Sharding: view,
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
		edit           func(a *Response)
		state, verdict string
		settled        bool
	}{
		{"healthy", func(*Response) {}, ShardOK, "<nil>", true},
		{"rebalance pending", func(a *Response) { a.Status.Sharding.Balanced = false }, ShardOK, "<nil>", false},
		{"stray replicas", func(a *Response) { a.Status.Sharding.Stored = []admin.ShardReplica{{Group: 2, Ready: true}} }, ShardOK, "<nil>", false},
		{"diverged", func(a *Response) { a.Status.Differing = []uint64{2} },
			ShardDiverged, "the cluster is available, but members 1 2 3 4 5 have diverged", true},
		{"lost replica", func(a *Response) { a.Status.Sharding.Shards[0].Lost = []uint64{3} },
			ShardDegraded, "the cluster is available, but 1 of 5 members are not healthy", false},
		{"no leader", func(a *Response) { a.Status.Sharding.Stored = nil }, ShardNoLeader, "1 of 1 shards are unavailable", false},
		{"voters deny access", func(a *Response) {
			if a.Member.ID <= 3 {
				a.Status, a.Err = nil, denied
			}
		}, ShardUnknown, "the cluster is available, but 3 of 5 members are not healthy", false},
	} {
		responses := shardedResponses(5)
		for i := range responses {
			test.edit(&responses[i])
		}
		p, verdict := PlacementOf(responses), fmt.Sprint(Verdict(Rows(responses, 1)))
		if p.Shards[0].State != test.state || verdict != test.verdict || p.Settled != test.settled {
			t.Errorf("%s: unexpected State = %q, verdict = %q, Settled = %v", test.name, p.Shards[0].State, verdict, p.Settled)
		}
	}
}
