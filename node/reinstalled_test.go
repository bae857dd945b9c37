package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// Members 4 and 5 are removed, wiped and added again while node 3 is down. It has registered their former logs, and must still form a
// quorum with them.
func TestLaggingVoterAcceptsReinstalledMembers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.change(1, node.Change{Add: []node.Member{c.join(4), c.join(5)}})
		c.registered()
		c.lead(1)
		c.stop(3)
		for _, id := range []uint64{4, 5} {
			c.change(1, node.Change{Remove: []uint64{id}})
			c.wipe(id)
			c.start(id)
			c.change(1, node.Change{Add: []node.Member{c.joining[id]}})
			c.ready()
		}
		c.stop(1)
		c.stop(2)
		c.start(3)
		c.ready()
	})
}

// A member whose number is too high for random replica IDs joins only once.
func TestHighMemberNumberIsNotAddedWithANewLog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const high = 1 << 16
		c := newTestCluster(t, 3, nil)
		c.ready()
		add := node.Change{Add: []node.Member{c.join(high)}}
		c.change(1, add)
		c.change(1, node.Change{Remove: []uint64{high}})
		c.wipe(high)
		time.Sleep(longEnough)
		c.start(high)
		if _, err := c.groups[1].Change(background(t), add, nil); !errors.Is(err, node.ErrInvalidChange) {
			t.Errorf("the second addition ends with %v, want ErrInvalidChange", err)
		}
	})
}
