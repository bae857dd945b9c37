package node_test

import (
	"errors"
	"testing"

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
		if why := node.Contradiction(c.groups[1]); why != "" {
			t.Errorf("node 1 doubts its cluster: %s", why)
		}
	})
}
