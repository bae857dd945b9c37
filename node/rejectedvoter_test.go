package node_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/transport"
)

// Some nodes have left group 1 but are the voters of group 2, in which node 3 is a learner. After a restart, node 3 has started only
// group 1, so it rejects them as removed nodes. They must still serve group 2.
func TestVotersServeGroupThatPeerHasNotStarted(t *testing.T) {
	t.Parallel()
	for _, voters := range [][]uint64{{1}, {1, 2}} {
		t.Run(fmt.Sprintf("voters %v", voters), virtually(func(t *testing.T) {
			testRejectedVoters(t, voters)
		}))
	}
}

func testRejectedVoters(t *testing.T, voters []uint64) {
	t.Helper()
	c := newTestCluster(t, 2, nil)
	second := map[uint64]*node.Group{}
	startSecond := func(id uint64) {
		t.Helper()
		g, err := c.nodes[id].StartGroup(2, &sum{})
		if err != nil {
			t.Fatal(err)
		}
		second[id] = g
	}
	serves := func(ids ...uint64) func() bool {
		return func() bool {
			return !slices.ContainsFunc(ids, func(id uint64) bool { return second[id].Ready() != nil })
		}
	}
	startSecond(1)
	startSecond(2)
	c.ready()
	three, four := c.join(3), c.join(4)
	startSecond(3)
	c.change(1, node.Change{Add: []node.Member{four}, Learn: []node.Member{three}})
	changeMembers(t, second[1], node.Change{Learn: []node.Member{three}})
	if len(voters) == 1 {
		changeMembers(t, second[1], node.Change{Remove: []uint64{2}})
	}
	c.change(4, node.Change{Remove: []uint64{1, 2}})
	c.within("group 2 serves", serves(append(voters, 3)...))

	for _, id := range append(voters, 3) {
		c.stop(id)
	}
	c.start(3)
	isVoter := func(p transport.PeerStats) bool { return slices.Contains(voters, p.ID) }
	c.within("node 3 has dropped the voters as peers", func() bool {
		m := c.groups[3].Membership()
		return slices.Equal(ids(m.Voters), []uint64{4}) && !slices.ContainsFunc(c.nodes[3].Peers(), isVoter)
	})
	for _, id := range voters {
		c.start(id)
		startSecond(id)
	}
	for _, id := range voters {
		c.within("node 3 rejects the voters", func() bool { return node.RefusedAsRemoved(c.nodes[id], 3) })
	}
	c.within("the voters serve without node 3, which may never start group 2", serves(voters...))
	startSecond(3)
	c.within("group 2 serves again", serves(append(voters, 3)...))
}
