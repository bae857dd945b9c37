package node_test

import (
	"errors"
	"testing"

	"github.com/connectraft/connect/node"
)

// A node that has lost the end of its log, and finds that it was removed meanwhile, goes on when it is
// added again.
func TestDamagedNodeThatIsAddedAgainGoesOn(t *testing.T) {
	t.Parallel()
	for name, restarted := range map[string]bool{"the others refuse it": false, "the others answer that it is no member": true} {
		t.Run(name, virtually(func(t *testing.T) {
			addAgainDamaged(t, restarted)
		}))
	}
}

// addAgainDamaged removes a node with a damaged log and adds it again. Nodes that have applied the removal refuse its
// connections. With restarted, the others start again from a later snapshot before it asks them, and answer.
func addAgainDamaged(t *testing.T, restarted bool) {
	t.Helper()
	c := newTestCluster(t, 3, func(o *node.Options) {
		smallSegments(o)
		o.SnapshotEntries = 20
	})
	c.ready()
	c.fillSegments()
	c.add(1, 3)
	c.agree()
	c.stop(3)
	c.loseEndOfLog(3)
	c.change(1, node.Change{Remove: []uint64{3}})
	for id := uint64(1); id <= 2 && restarted; id++ {
		for range 2 {
			c.grow(id)
			if _, err := c.groups[id].Snapshot(background(t)); err != nil {
				t.Fatal(err)
			}
		}
		c.stop(id)
		c.start(id)
	}
	c.ready()
	c.start(3)
	c.within("node 3 waits to be added", func() bool {
		err := c.groups[3].Ready()
		return errors.Is(err, node.ErrNotAdded) && !errors.Is(err, node.ErrRejoining)
	})
	c.change(1, node.Change{Learn: []node.Member{c.options.Members[2]}})
	c.ready()
	if got := c.agree(); got != 3 {
		t.Errorf("total %d, want 3", got)
	}
}
