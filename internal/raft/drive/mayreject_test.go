package drive

import (
	"testing"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/raft/apply"
)

// A node refuses a removed member only while it can count on hearing that the member was added again.
func TestRemovedMemberIsRefusedUnderLeadersOnly(t *testing.T) {
	const removed = 4
	type state struct {
		leader uint64
		isLeft bool // this node has left the group
		isNew  bool // the group has not added this node yet
	}
	for name, test := range map[string]struct {
		groups []state
		ticks  int64 // since the leaders have changed
		want   bool
	}{
		"under a leader":            {[]state{{leader: 2}}, 100, true},
		"during an election":        {[]state{{leader: raft.None}}, 19, true},
		"long without a leader":     {[]state{{leader: raft.None}}, 20, false},
		"one group has no leader":   {[]state{{leader: 2}, {leader: raft.None}}, 20, false},
		"the removed member leads":  {[]state{{leader: 2}, {leader: removed}}, 100, false},
		"this node has left one":    {[]state{{leader: 2}, {isLeft: true}}, 100, false},
		"this node is to join one":  {[]state{{leader: 2}, {isNew: true}}, 100, false},
		"this node has left it all": {[]state{{isLeft: true}}, 100, false},
	} {
		var first *testMember
		for _, s := range test.groups {
			c := newTestMember(t)
			if s.isNew {
				c.Applier.state.Init(apply.Position{Index: 9, Term: 2, Members: voters()}, nil)
				c.Applier.publish()
			}
			c.Leader.Store(s.leader)
			c.Removal.isApplied.Store(s.isLeft)
			if first == nil {
				first = c
			} else {
				first.others = append(first.others, c.Group)
			}
		}
		first.Node.Peers.now.Store(test.ticks)
		if got := first.Node.MayReject()(removed); got != test.want {
			t.Errorf("%s: may refuse: %t, want %t", name, got, test.want)
		}
	}
}
