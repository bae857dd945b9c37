package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// A node that was removed before it had caught up, and is added again while it runs, serves: its
// first read, which tells that it has caught up, was ended with the removal.
func TestNodeThatIsAddedAgainBecomesReady(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		four := c.join(4)
		leader := c.leader()
		c.change(leader, node.Change{Learn: []node.Member{four}})
		c.ready()
		g := c.groups[4]
		c.change(leader, node.Change{Remove: []uint64{4}})
		c.within("node 4 knows that it was removed", func() bool {
			return errors.Is(g.Ready(), node.ErrRemoved)
		})
		node.ForgetReady(g)
		c.change(leader, node.Change{Learn: []node.Member{four}})
		c.ready()
	})
}

// Node 4 has seen node 1 leave, and has left itself before node 1 was added again. Its word is none against the
// cluster that node 1 has begun.
func TestNodeThatIsAddedAgainBelievesItsCluster(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		one := c.options.Members[0]
		c.change(2, node.Change{Add: []node.Member{c.join(4), c.join(5)}})
		c.ready()
		c.change(2, node.Change{Remove: []uint64{1}})
		c.within("node 4 refuses node 1", func() bool { return node.RefusedAsRemoved(c.nodes[1], 4) })
		c.change(2, node.Change{Remove: []uint64{4}})
		c.stop(4)
		c.change(2, node.Change{Add: []node.Member{one}})
		c.within("node 1 serves", func() bool { return c.groups[1].Ready() == nil })
		if why := c.nodes[1].Cluster().Conflict; why != "" {
			t.Errorf("node 1 doubts its cluster: %s", why)
		}
	})
}

// Node 3 has seen node 4 leave, and lags while node 4 is added again and becomes the leader. It must take the connections of node 4
// again, and keep them for as long as it lags: the group needs its acknowledgements.
func TestMemberThatMissedAReaddingFollowsTheReaddedOne(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 4, nil)
		c.ready()
		c.registered()
		lead := func(id uint64) {
			c.within("the leadership is transferred", func() bool {
				return c.groups[id].Status().Role == "leader" || c.groups[1].TransferLeadership(background(t), id) == nil
			})
		}
		lead(1)
		c.change(1, node.Change{Remove: []uint64{4}})
		c.within("node 3 refuses node 4", func() bool { return node.RefusedAsRemoved(c.nodes[4], 3) })
		release := node.HoldMachine(c.groups[3])
		defer release()
		c.change(1, node.Change{Add: []node.Member{c.options.Members[3]}})
		lead(4)
		c.within("node 3 follows node 4", func() bool { return c.groups[3].Leader() == 4 })
		c.stop(1)
		term := c.groups[4].Status().Term
		for end := node.Ticks(c.nodes[3]) + 5*electionTicks; node.Ticks(c.nodes[3]) < end; time.Sleep(tick) {
			c.add(4, 0)
			if now := c.groups[4].Status().Term; now != term || node.RefusedAsRemoved(c.nodes[4], 3) {
				t.Fatalf("node 3 has let go of its leader: term %d, was %d", now, term)
			}
		}
		release()
		c.ready()
	})
}

// A node stops refusing a removed member only for as long as it has no leader.
func TestRemovedMemberIsRefusedAgainUnderALeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		c.change(1, node.Change{Remove: []uint64{3}})
		isRefused := func() bool { return node.RefusedAsRemoved(c.nodes[3], 1) }
		c.within("node 1 refuses node 3", isRefused)
		c.stop(2)
		node.Rouse(c.groups[1])
		c.within("node 1 takes node 3", func() bool { return !isRefused() })
		if err := c.groups[3].Ready(); !errors.Is(err, node.ErrRemoved) {
			t.Errorf("node 3 says %v, want ErrRemoved", err)
		}
		c.start(2)
		c.within("node 1 refuses node 3 again", isRefused)
	})
}
