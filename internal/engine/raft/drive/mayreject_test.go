package drive

import (
	"testing"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/raft/apply"
)

// A node rejects a removed member only while it is certain to be notified if the member is added again.
func TestRemovedMemberIsRejectedOnlyWithLeaders(t *testing.T) {
	const removed = 4
	type state struct {
		leader  uint64
		hasLeft bool // this node has left the group
		isNew   bool // the group has not added this node yet
	}
	for name, test := range map[string]struct {
		groups []state
		ticks  int64 // ticks since the last leader change
		want   bool
	}{
		"with a leader":                {[]state{{leader: 2}}, 100, true},
		"during an election":           {[]state{{leader: raft.None}}, 19, true},
		"long without a leader":        {[]state{{leader: raft.None}}, 20, false},
		"one group has no leader":      {[]state{{leader: 2}, {leader: raft.None}}, 20, false},
		"the removed member leads":     {[]state{{leader: 2}, {leader: removed}}, 100, false},
		"this node left one group":     {[]state{{leader: 2}, {hasLeft: true}}, 100, false},
		"this node is joining a group": {[]state{{leader: 2}, {isNew: true}}, 100, false},
		"this node left all groups":    {[]state{{hasLeft: true}}, 100, false},
	} {
		var first *testMember
		for _, s := range test.groups {
			c := newTestMember(t)
			if s.isNew {
				c.Applier.state.Init(apply.Position{Index: 9, Term: 2, Members: voters()}, nil)
				c.Applier.publish()
			}
			c.Leader.Store(s.leader)
			c.Removal.isApplied.Store(s.hasLeft)
			if first == nil {
				first = c
			} else {
				first.others = append(first.others, c.Group)
			}
		}
		first.Node.Peers.now.Store(test.ticks)
		if got := first.Node.MayReject()(removed); got != test.want {
			t.Errorf("%s: MayReject = %t, want %t", name, got, test.want)
		}
	}
}
