package node_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
)

// eachLinkOf visits both directions of a node's links.
func (c *linkedCluster) eachLinkOf(id uint64, visit func(*cable)) {
	for ends, k := range c.links {
		if ends[0] == id || ends[1] == id {
			visit(k)
		}
	}
}

func (c *linkedCluster) setRoundTrip(id uint64, d time.Duration) {
	c.eachLinkOf(id, func(k *cable) { k.delay.Store(int64(d / 2)) })
}

func TestSilentLeaderIsReplacedBeforeTheElectionTimeout(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, before := newProxiedCluster(t)
		g, start := c.nodes[before.Leader%3+1].Group(1), time.Now()
		c.eachLinkOf(before.Leader, func(k *cable) { k.set(true) })
		if took := timeUntilWrite(t, g, start); took > 5*failoverTick {
			t.Errorf("first write took %v, want at most 5 ticks", took)
		}
	})
}

func TestOneFollowerCannotDeposeTheLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, before := newProxiedCluster(t)
		follower := before.Leader%3 + 1
		c.links[[2]uint64{before.Leader, follower}].set(true)
		c.links[[2]uint64{follower, before.Leader}].set(true)
		time.Sleep(10 * time.Second)
		if now := c.nodes[before.Leader].Group(1).Status(); now.Term != before.Term || now.Role != "leader" {
			t.Errorf("got %+v, want the leader of term %d", now, before.Term)
		}
	})
}

func TestRepeatedPausesCauseAtMostOneElection(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, before := newProxiedCluster(t)
		g := c.nodes[1].Group(1)
		for range 20 {
			leader := g.Leader()
			c.setRoundTrip(leader, 2*400*time.Millisecond) // later data queues behind the delayed data
			time.Sleep(failoverTick)
			c.setRoundTrip(leader, 0)
			time.Sleep(2 * time.Second)
		}
		if elections := g.Status().Term - before.Term; elections > 1 {
			t.Errorf("got %d elections, want at most 1", elections)
		}
	})
}

func TestLeaderWithASlowLinkTransfersLeadership(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		c, before := newProxiedCluster(t)
		time.Sleep(10 * time.Second)
		c.setRoundTrip(before.Leader, 200*time.Millisecond)
		time.Sleep(10 * time.Second)
		follower := c.nodes[before.Leader%3+1]
		if leader := follower.Group(1).Leader(); leader == before.Leader || !private.Of(follower).AvoidsLeading(before.Leader) {
			t.Fatalf("leader = %d, want node %d to avoid leading because of its slow link", leader, before.Leader)
		}
		time.Sleep(5 * time.Minute)
		// With -node.jitter, the measured round trips differ slightly from the configured ones.
		if s := c.nodes[before.Leader].Slowness(); s == nil || s.Cause != node.SlowNetwork ||
			s.Own.Round(10*time.Millisecond) != 200*time.Millisecond {
			t.Errorf("Slowness = %+v, want SlowNetwork with 200ms", s)
		}
		if elections := follower.Group(1).Status().Term - before.Term; elections != 1 {
			t.Errorf("got %d elections, want 1", elections)
		}
	})
}

func TestLeaderStaysIfItsLinksAreNotWorse(t *testing.T) {
	fulltest.Only(t)
	for name, slowDown := range map[string]func(c *linkedCluster, leader uint64){
		"the leader's links were always slow": func(c *linkedCluster, leader uint64) { c.setRoundTrip(leader, 200*time.Millisecond) },
		"all links slow down": func(c *linkedCluster, _ uint64) {
			time.Sleep(10 * time.Second)
			for id := range c.nodes {
				c.setRoundTrip(id, 200*time.Millisecond)
			}
		},
		"a follower's links slow down": func(c *linkedCluster, leader uint64) {
			time.Sleep(10 * time.Second)
			c.setRoundTrip(leader%3+1, 200*time.Millisecond)
		},
	} {
		t.Run(name, virtually(func(t *testing.T) {
			c, before := newProxiedCluster(t)
			slowDown(c, before.Leader)
			time.Sleep(time.Minute)
			if term := c.nodes[before.Leader].Group(1).Status().Term; term != before.Term {
				t.Errorf("term changed from %d to %d, want no election", before.Term, term)
			}
		}))
	}
}

func TestConcurrentReadsTakeOneRoundTrip(t *testing.T) {
	const roundTrip, readers, reads = 40 * time.Millisecond, 32, 20
	virtual(t, func(t *testing.T) {
		c, before := newProxiedCluster(t)
		for id := range c.nodes {
			c.setRoundTrip(id, roundTrip)
		}
		leader := c.nodes[before.Leader%3+1].Group(1) // a new leader, which has not measured a fast round trip
		if err := leader.TransferLeadership(background(t), before.Leader%3+1); err != nil {
			t.Fatal(err)
		}
		var total atomic.Int64
		var running sync.WaitGroup
		for i := range readers {
			running.Go(func() {
				time.Sleep(time.Second + time.Duration(i)*time.Millisecond)
				for range reads {
					start := time.Now()
					if _, err := leader.Read(background(t), nil, node.Linearizable); err != nil {
						t.Error(err)
					}
					total.Add(int64(time.Since(start)))
					time.Sleep(time.Millisecond) // the client's round trip
				}
			})
		}
		running.Wait()
		if mean := time.Duration(total.Load()) / (readers * reads); mean > roundTrip*5/4 {
			t.Errorf("mean read latency = %v, want about one round trip (%v)", mean, roundTrip)
		}
	})
}
