package node_test

import (
	"context"
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// skewed has the nodes start again with clocks that a test can set.
func (c *testCluster) skewed() *testCluster {
	c.t.Helper()
	c.skews = map[uint64]*node.Skew{}
	for id := range c.nodes {
		c.skews[id] = &node.Skew{}
	}
	c.restart()
	c.ready()
	return c
}

// pass lets time pass on all clocks.
func (c *testCluster) pass(d time.Duration) {
	for _, skew := range c.skews {
		skew.Passed.Add(int64(d))
	}
}

// replicatedTime is what a command finds that is applied now.
func (c *testCluster) replicatedTime() time.Time {
	c.t.Helper()
	ctx := background(c.t)
	r, err := c.any(0).Propose(ctx, []byte("time"))
	for ctx.Err() == nil && node.OutcomeOf(err) == node.Unknown { // its leader has stopped: to ask again changes nothing
		r, err = c.any(0).Propose(ctx, []byte("time"))
	}
	if err != nil {
		c.t.Fatal(err)
	}
	ns, _ := binary.Varint(r.Answer)
	return time.Unix(0, ns)
}

// A leader whose wall clock is hours ahead for a moment does not take replicated time with it, and the next
// leader, and nodes that start again, go on from there.
func TestReplicatedTimeIsNotThatOfOneWrongClock(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil).skewed()
		right := func(when string) {
			t.Helper()
			if off := time.Since(c.replicatedTime()); off > time.Minute || off < -time.Minute {
				t.Fatalf("%s: replicated time is %v behind", when, off)
			}
		}
		right("at first")
		wrong := c.leader()
		c.skews[wrong].Ahead.Store(int64(8 * time.Hour))
		for ticks := node.Ticks(c.nodes[wrong]); node.Ticks(c.nodes[wrong]) < ticks+20; {
			right("the clock of the leader is ahead")
		}
		if off := time.Since(c.nodes[wrong].Now()); off.Abs() > time.Minute {
			t.Errorf("the node would date a backup %v too late", -off)
		}
		c.stop(wrong)
		right("another node leads")
		c.start(wrong)
		c.skews[wrong].Ahead.Store(0)
		right("the clock is right again")
		c.restart()
		right("all have started again")
	})
}

// Replicated time that is ahead, because the only clock that there is was, goes on from there.
func TestReplicatedTimeNeverStandsStill(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil).skewed()
		c.skews[1].Ahead.Store(int64(8 * time.Hour))
		before := c.replicatedTime()
		c.within("the clock is believed", func() bool {
			before = c.replicatedTime()
			return time.Until(before) > 7*time.Hour
		})
		c.skews[1].Ahead.Store(0)
		for _, when := range []string{"the clock is right again", "the node has started again"} {
			c.pass(time.Hour)
			now := c.replicatedTime()
			if passed := now.Sub(before); passed < time.Hour || passed > 2*time.Hour {
				t.Errorf("%s: replicated time went on by %v in an hour", when, passed)
			}
			c.restart()
			c.ready()
			before = c.replicatedTime()
		}
	})
}

// A machine that was suspended does not take for new what it has known since before.
func TestSuspendedNodeDoesNotClaimToBeRecent(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil).skewed()
		alone := c.follower()
		g := c.groups[alone]
		if _, err := g.Read(background(t), nil, node.Linearizable); err != nil {
			t.Fatal(err)
		}
		c.stopAllBut(alone)
		if _, err := g.Read(background(t), nil, node.Stale(time.Hour)); err != nil {
			t.Errorf("a round within the hour: %v", err)
		}
		c.skews[alone].Suspended.Store(int64(2 * time.Hour))
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := g.Read(ctx, nil, node.Stale(time.Hour)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after two hours: %v, want no answer", err)
		}
	})
}
