package node_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/node"
)

// An entry in an old segment of the leader rots while it runs. A follower that needs it gets a snapshot instead,
// and the leader's log lets go of the entry.
func TestFollowerNeedsARottenEntry(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) {
			smallSegments(o)
			o.CacheBytes = 1
		})
		c.ready()
		leader, away := c.leader(), c.follower()
		c.stop(away)
		r, err := c.groups[leader].Propose(background(t), append(number(1), "needle"...))
		if err != nil {
			t.Fatal(err)
		}
		c.fillSegments()
		var leaders []*node.Group // either of them may lead
		for id, g := range c.groups {
			c.flip(id, "needle")
			leaders = append(leaders, g)
		}
		c.start(away)
		c.ready()
		if got := c.agree(); got != 1 {
			t.Errorf("total %d, want 1", got)
		}
		c.within("the leader's log begins behind the entry", func() bool {
			return slices.ContainsFunc(leaders, func(g *node.Group) bool { return g.Status().FirstIndex > r.Index })
		})
	})
}

// An entry rots that the node has still to apply. The group stops there and says why, and the next start of the
// node has the entry repaired.
func TestRottenEntryIsToBeApplied(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		id := c.follower()
		if _, err := c.groups[c.leader()].Propose(background(t), append(number(1), "needle"...)); err != nil {
			t.Fatal(err)
		}
		c.agree()
		c.stop(id)
		c.open(id)
		c.flip(id, "needle") // the log was read, and is to be read again
		c.serve(id)
		c.within("the group stops", func() bool { return c.groups[id].Status().Failed != "" })
		const want = "restart this node to fetch the entry from the other members"
		if got := c.groups[id].Status().Failed; !strings.Contains(got, want) {
			t.Errorf("the group has stopped: %s; want %q", got, want)
		}
		c.stop(id)
		c.start(id)
		c.ready()
		if got := c.agree(); got != 1 {
			t.Errorf("total %d, want 1", got)
		}
	})
}

// An entry rots that is applied here, and of which raft has not heard that yet. A node that stands for election just
// then looks for changes of the membership there, and goes on.
func TestElectionLooksAtARottenEntry(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) { o.CacheBytes = 1 })
		c.ready()
		c.registered() // a change that is not applied yet would hold up the election
		id := c.follower()
		g := c.groups[id]
		letGo := node.HoldMachine(g)
		defer letGo()
		r, err := c.groups[c.leader()].Propose(background(t), append(number(1), "needle"...))
		if err != nil {
			t.Fatal(err)
		}
		c.within("the entry is committed", func() bool { return g.Status().Commit >= r.Index })
		c.stopAllBut(id)
		c.within("the node stands for election", func() bool { return g.Status().Role == "candidate" })
		campaign := node.HoldElection(g)
		c.flip(id, "needle")
		letGo()
		c.within("the entry is applied", func() bool { return g.Status().Applied >= r.Index })
		if err := campaign(); err != nil {
			t.Fatal(err)
		}
		for other := range uint64(3) {
			if other+1 != id {
				c.start(other + 1)
			}
		}
		c.ready()
		if got := c.agree(); got != 1 {
			t.Errorf("total %d, want 1", got)
		}
	})
}
