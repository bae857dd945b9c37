package main

import (
	"fmt"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// awaitSubscribers waits until a node reports want subscribers of channel a. On a loaded machine a live member may be unresponsive for
// an election timeout, so lower counts are tolerated. Package server checks exact counts on a virtual clock.
func awaitSubscribers(t *testing.T, c *proctest.Cluster, n *proctest.Node, want int) {
	t.Helper()
	d := dialNode(t, n)
	c.Await(fmt.Sprintf("node %d counts %d", n.ID, want), func() bool {
		return show(t, d.exchange("pubsub numsub a").In, "") == fmt.Sprintf(`["a" (integer) %d]`, want)
	})
}

func TestPubSubCountsWhileTheLeaderIsKilled(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	for i, n := range c.Nodes {
		dialNode(t, n).exchange(`subscribe a = ["subscribe"`)
		awaitSubscribers(t, c, c.Nodes[(i+1)%3], i+1)
	}
	leader := c.AwaitLeader()
	c.Kill(leader)
	for _, n := range c.Nodes {
		if n != leader {
			awaitSubscribers(t, c, n, 2)
		}
	}
	c.Start(leader)
	c.Ready()
	awaitSubscribers(t, c, leader, 2)
}

// TestUpgradeCountsSubscribers runs PUBSUB NUMSUB while one node has the previous release.
func TestUpgradeCountsSubscribers(t *testing.T) {
	c, _ := releasedCluster(t, "")
	c.StartAll()
	c.Ready()
	restartWith(t, c, proctest.Self(t), c.Nodes[:2]...)

	for _, n := range c.Nodes[1:] {
		dialNode(t, n).exchange(`subscribe a = ["subscribe"`)
	}
	for _, n := range c.Nodes {
		awaitSubscribers(t, c, n, 2)
	}
}
