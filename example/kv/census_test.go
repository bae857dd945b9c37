package main

import (
	"fmt"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// awaitSubscribers waits until a node counts so many subscribers of the channel a. A loaded machine may silence a live member for an
// election timeout, so a lower count may come first. The tests of package server check on a virtual clock that it does not otherwise.
func awaitSubscribers(t *testing.T, c *proctest.Cluster, n *proctest.Node, want int) {
	t.Helper()
	d := newDialog(t, n)
	c.Await(fmt.Sprintf("node %d counts %d", n.ID, want), func() bool {
		return show(t, d.say("pubsub numsub a").In, "") == fmt.Sprintf(`["a" (integer) %d]`, want)
	})
}

func TestPubSubCountsWhileTheLeaderIsKilled(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	for i, n := range c.Nodes {
		newDialog(t, n).say(`subscribe a = ["subscribe"`)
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

// TestUpgradeCountsNoSubscriberOnAnOlderNode also wants the older node unharmed by the question.
func TestUpgradeCountsNoSubscriberOnAnOlderNode(t *testing.T) {
	c, _ := releasedCluster(t)
	c.StartAll()
	c.Ready()
	restartWith(t, c, proctest.Self(t), c.Nodes[:2]...)
	newDialog(t, c.Nodes[0]).say(`subscribe a = ["subscribe"`)
	awaitSubscribers(t, c, c.Nodes[1], 1)
	afterSelect(t, c.Nodes[2], 0, "set k one")
}
