package node_test

import (
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// TestClientsOfANodeThatLosesTheLeader cuts the links between a follower and the leader. Both still reach the
// third node, so no other node is elected, and the follower serves through that node: commands once each, and reads
// that miss nothing.
func TestClientsOfANodeThatLosesTheLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newLinkedCluster(t, 1, tick)
		group := func(id uint64) *node.Group { return c.nodes[id].Group(1) }
		sum := uint64(0)
		add := func(id uint64) {
			t.Helper()
			sum++
			r, err := group(id).Propose(background(t), number(1))
			if err != nil || total(r.Answer) != sum {
				t.Fatalf("command %d on node %d: %d, %v", sum, id, total(r.Answer), err)
			}
		}
		c.within("all nodes serve", func() bool {
			return group(1).Ready() == nil && group(2).Ready() == nil && group(3).Ready() == nil
		})
		add(1)
		leader := group(1).Leader()
		cutOff, between := leader%3+1, (leader+1)%3+1
		c.within("the others know the leader", func() bool {
			return group(cutOff).Leader() == leader && group(between).Leader() == leader
		})
		for _, ends := range [][2]uint64{{cutOff, leader}, {leader, cutOff}} {
			c.links[ends].set(true)
		}
		c.within("the follower has lost the leader", func() bool { return group(cutOff).Leader() == 0 })
		for range 5 {
			add(cutOff)
			add(between)
			for _, level := range []node.ReadLevel{node.Linearizable, node.Lease, node.Stale(time.Nanosecond)} {
				r, err := group(cutOff).Read(background(t), nil, level)
				if err != nil || level != node.Stale(time.Nanosecond) && total(r.Answer) != sum {
					t.Fatalf("read: %d of %d, %v", total(r.Answer), sum, err)
				}
			}
		}
		s, err := group(cutOff).OpenSession(background(t))
		if err != nil {
			t.Fatal(err)
		}
		var all sync.WaitGroup
		for range 50 {
			sum++
			all.Go(func() {
				if _, err := s.Propose(background(t), number(1)); err != nil {
					t.Errorf("in a session: %v", err)
				}
			})
		}
		all.Wait()
		add(cutOff)
		if got := group(between).Leader(); got != leader {
			t.Errorf("node %d leads, want %d still", got, leader)
		}
		for _, ends := range [][2]uint64{{cutOff, leader}, {leader, cutOff}} {
			c.links[ends].set(false)
		}
		c.within("the follower has the leader again", func() bool { return group(cutOff).Leader() != 0 })
		sum++
		// The old connections break one by one, which leaves a command outside a session with an unknown outcome.
		if r, err := s.Propose(background(t), number(1)); err != nil || total(r.Answer) != sum {
			t.Errorf("command %d with the leader again: %d, %v", sum, total(r.Answer), err)
		}
	})
}

// A node without the leader gets no new entries. It must not say that it has caught up because another one has.
func TestNodeWithoutTheLeaderHasNotCaughtUp(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newLinkedCluster(t, 1, tick)
		group := func(id uint64) *node.Group { return c.nodes[id].Group(1) }
		c.within("all nodes serve", func() bool {
			return group(1).Ready() == nil && group(2).Ready() == nil && group(3).Ready() == nil
		})
		leader := group(1).Leader()
		cutOff := leader%3 + 1
		for _, ends := range [][2]uint64{{cutOff, leader}, {leader, cutOff}} {
			c.links[ends].set(true)
		}
		c.within("the follower has lost the leader", func() bool { return group(cutOff).Leader() == 0 })
		r, err := group(cutOff).Propose(background(t), number(1))
		if err != nil {
			t.Fatal(err)
		}
		caughtUp := make(chan error, 1)
		go func() { caughtUp <- group(cutOff).CatchUp(background(t)) }()
		if _, err := group(cutOff).Read(background(t), nil, node.Linearizable); err != nil { // takes the same way
			t.Fatal(err)
		}
		for _, ends := range [][2]uint64{{cutOff, leader}, {leader, cutOff}} {
			c.links[ends].set(false)
		}
		if err := <-caughtUp; err != nil {
			t.Fatal(err)
		}
		if s := group(cutOff).Status(); s.Applied < r.Index {
			t.Errorf("the node has caught up with entry %d applied, and command %d was acknowledged before", s.Applied, r.Index)
		}
	})
}
