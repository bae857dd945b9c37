package node_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// slowCluster is three nodes whose disks a test can slow down. A slow sync takes far less than SyncTimeout.
type slowCluster struct {
	*testCluster
	isSlow [4]atomic.Bool // by id
}

const slowSync = 300 * time.Millisecond

func newSlowCluster(t *testing.T) *slowCluster {
	c := &slowCluster{testCluster: newTestCluster(t, 0, func(o *node.Options) {
		o.Tick = 200 * time.Millisecond
		for id := range uint64(3) {
			o.Members = append(o.Members, node.Member{ID: id + 1, Address: network.Address()})
		}
	})}
	for _, m := range c.options.Members {
		node.DelaySyncs(&c.options, func() time.Duration {
			if c.isSlow[m.ID].Load() {
				return slowSync
			}
			return 0
		})
		c.start(m.ID)
	}
	c.ready()
	c.write(10, nil)
	return c
}

// write sends one command per second for the given time, or until done reports true.
func (c *slowCluster) write(seconds int, done func() bool) bool {
	c.t.Helper()
	for range seconds {
		if done != nil && done() {
			return true
		}
		c.add(1, 1)
		time.Sleep(time.Second)
	}
	return done != nil && done()
}

func TestLeaderWithSlowDiskTransfersLeadership(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSlowCluster(t)
		slow := c.leader()
		hasHandedOver := func() bool { return c.leader() != slow }
		c.isSlow[slow].Store(true)
		if !c.write(15, hasHandedOver) {
			t.Fatal("the member with the slow disk still leads")
		}
		c.write(3, nil)
		if s := c.nodes[slow].Slowness(); s == nil || s.Cause != node.SlowDisk || s.Own < slowSync || s.Leads {
			t.Errorf("follower: Slowness = %+v, want a slow disk", s)
		}
		for id, n := range c.nodes {
			if !private.Of(n).AvoidsLeading(slow) || private.Of(n).AvoidsLeading(slow%3+1) || id != slow && n.Slowness() != nil {
				t.Errorf("node %d reports the wrong member as slow", id)
			}
		}

		if err := c.groups[1].TransferLeadership(background(t), slow); err != nil {
			t.Fatal(err)
		}
		if c.write(20, hasHandedOver) {
			t.Fatal("an operator's transfer was reverted immediately")
		}
		if s := c.nodes[slow].Slowness(); s == nil || !s.Leads || s.Stays {
			t.Errorf("leader: Slowness = %+v, want Leads without Stays", s)
		}
		if !c.write(45, hasHandedOver) { // the one-minute grace period ends, and then new samples are needed
			t.Fatal("the slow member keeps the leadership that it was given")
		}

		time.Sleep(2 * time.Minute) // without writes there are no slow samples
		if s := c.nodes[slow].Slowness(); s != nil || private.Of(c.nodes[slow%3+1]).AvoidsLeading(slow) {
			t.Errorf("the node still counts as slow long after its last slow fsync: %+v", s)
		}
	})
}

func TestDrainSkipsSlowMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSlowCluster(t)
		leader := c.leader()
		slow := leader%3 + 1 // the first choice in a tie
		c.isSlow[slow].Store(true)
		if !c.write(15, func() bool { return private.Of(c.nodes[leader]).AvoidsLeading(slow) }) {
			t.Fatal("the leader does not learn that a follower is slow")
		}
		if err := c.nodes[leader].Drain(background(t)); err != nil || c.leader() == slow {
			t.Errorf("leader = %d, want a node other than slow node %d; Drain = %v", c.leader(), slow, err)
		}
	})
}

func TestLeaderInducedSlownessCausesOneTransfer(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSlowCluster(t)
		term := c.groups[c.leader()].Status().Term
		c.write(90, func() bool {
			for id := range c.nodes {
				c.isSlow[id].Store(id == c.leader())
			}
			return false
		})
		if moves := c.groups[c.leader()].Status().Term - term; moves != 1 {
			t.Errorf("leadership moved %d times, want 1", moves)
		}
		if s := c.nodes[c.leader()].Slowness(); s == nil || !s.Leads || !s.Stays {
			t.Errorf("leader: Slowness = %+v, want Leads and Stays", s)
		}
	})
}

func TestEquallySlowDisksKeepTheirLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSlowCluster(t)
		leader := c.leader()
		for _, isSlow := range []bool{true, false} {
			for id := range c.nodes {
				c.isSlow[id].Store(isSlow)
			}
			c.write(15, func() bool {
				for id, n := range c.nodes {
					if s := n.Slowness(); s != nil || c.leader() != leader {
						t.Fatalf("node %d: Slowness = %+v, leader = %d; want nil and %d", id, s, c.leader(), leader)
					}
				}
				return false
			})
		}
	})
}

func TestOneLongSyncTransfersLeadershipIfCommittedEntriesWait(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newSlowCluster(t)
		slow := c.leader()
		defer node.HoldMachine(c.groups[slow])() // DelaySyncs does not delay the apply stage
		// The simulated fsync returns before the followers respond, so an earlier entry must be the one that waits.
		c.groups[slow].Go(number(1))
		time.Sleep(250 * time.Millisecond)
		c.isSlow[slow].Store(true)
		c.groups[slow].Go(number(1))
		time.Sleep(500 * time.Millisecond)
		if leader := c.leader(); leader == slow || !private.Of(c.nodes[leader]).AvoidsLeading(slow) {
			t.Errorf("leader = %d, want node %d to avoid leading because of its slow disk", leader, slow)
		}
	})
}
