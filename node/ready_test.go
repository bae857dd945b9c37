package node_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// Every member stays ready during leadership transfers. Otherwise a load balancer would have no node to route clients to.
func TestReadyDuringLeadershipTransfer(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) { o.Tick = 200 * time.Millisecond })
		c.ready()
		c.registered()
		done := make(chan struct{})
		var watches sync.WaitGroup
		for id, g := range c.groups {
			watches.Go(func() { staysReady(t, id, g, done) })
		}
		for range 5 {
			to := c.follower()
			if err := c.groups[to].TransferLeadership(background(t), to); err != nil {
				t.Error(err)
				break
			}
		}
		close(done)
		watches.Wait()
	})
}

// staysReady fails the test if the group becomes unready before done is closed.
func staysReady(t *testing.T, id uint64, g *node.Group, done <-chan struct{}) {
	pace := time.NewTicker(50 * time.Microsecond)
	defer pace.Stop()
	for {
		if err := g.Ready(); err != nil {
			t.Errorf("node %d is not ready: %v", id, err)
			return
		}
		select {
		case <-done:
			return
		case <-pace.C:
		}
	}
}

// A follower reports ErrNoLeader while it is partitioned from all other nodes.
func TestNotReadyWhenCutOff(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newLinkedCluster(t, 1, tick)
		group := func(id uint64) *node.Group { return c.nodes[id].Group(1) }
		c.within("all nodes serve", func() bool {
			return group(1).Ready() == nil && group(2).Ready() == nil && group(3).Ready() == nil
		})
		cutOff := group(1).Leader()%3 + 1
		for ends, link := range c.links {
			if ends[0] == cutOff || ends[1] == cutOff {
				link.set(true)
			}
		}
		c.within("the node has no leader", func() bool { return errors.Is(group(cutOff).Ready(), node.ErrNoLeader) })
		for ends, link := range c.links {
			if ends[0] == cutOff || ends[1] == cutOff {
				link.set(false)
			}
		}
		c.within("the node serves again", func() bool { return group(cutOff).Ready() == nil })
	})
}
