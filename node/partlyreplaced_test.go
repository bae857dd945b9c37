package node_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// Member 3 is a voter in group 1 and still a learner in group 2. Its disk is unmounted for a while, and a replica on an empty disk
// replaces it in group 2. Then the disk is back, and node 1 fails. Nodes 2 and 3 have intact logs and are a quorum of group 1, so
// node 3 must keep its log. When group 2 has a quorum again, node 3 rejoins it with that log.
func TestVoterKeepsItsLogWhenReplacedInAnotherGroup(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		c.startOther(2, 1, 2, 3)
		c.serves(2, 1, 2, 3)
		version := func(id uint64) uint64 { return c.nodes[id].Group(2).Membership().Version }

		c.wipe(3)
		c.start(3)
		c.ready()
		before := version(2)
		c.startOther(2, 3)
		c.within("the first disk's replica is a learner in group 2", func() bool { return version(3) > before })
		c.stop(3)

		disk := filepath.Join(t.TempDir(), "disk")
		c.swapDisk(3, disk)
		before = version(2)
		c.open(3)
		c.startOther(2, 3)
		c.within("the empty disk's replica is a learner in group 2", func() bool { return version(2) > before })
		c.stop(3)
		time.Sleep(settleTime)
		if m := c.nodes[2].Group(2).Membership(); m.Joint || len(m.NewDisks) != 1 {
			t.Fatalf("membership = %s, want the new replica to be only a learner", &m)
		}
		c.swapDisk(3, disk)

		c.stop(1)
		c.start(3)
		c.startOther(2, 3)
		c.serves(1, 2, 3)
		c.add(3, 1)
		time.Sleep(time.Minute)
		if err := c.nodes[3].Err(); err != nil {
			t.Fatalf("a voter with an intact log has stopped: %v", err)
		}
		c.serves(1, 2, 3)

		incarnation := c.nodes[3].Incarnation()
		c.start(1)
		c.startOther(2, 1)
		c.within("node 3 is a voter in group 2 with its existing log", func() bool {
			m := c.nodes[2].Group(2).Membership()
			self, _ := m.Member(3)
			return !m.Joint && len(m.NewDisks) == 0 && self.Incarnation == incarnation
		})
		c.serves(2, 1, 2, 3)
	})
}
