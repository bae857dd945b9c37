package node_test

import (
	"context"
	"errors"
	"testing"

	"github.com/connectraft/connect/node"
)

// newLongTimeoutCluster returns a cluster led by node old, whose election timeout is so long that it does not step down when partitioned.
func newLongTimeoutCluster(t *testing.T) (c *linkedCluster, old, next uint64) {
	t.Helper()
	c, old, next = newLinkedCluster(t, 1, tick), 1, 2
	c.electionTicks = map[uint64]int{old: 1000}
	c.restart(old)
	c.within("the node with the long timeout leads", func() bool {
		return c.nodes[next].Group(1).TransferLeadership(background(t), old) == nil
	})
	return c, old, next
}

// awaitNewLeader waits until node next reports a leader other than old.
func (c *linkedCluster) awaitNewLeader(old, next uint64) {
	c.Helper()
	c.within("the others have a leader", func() bool {
		leader := c.nodes[next].Group(1).Leader()
		return leader != 0 && leader != old
	})
}

// A partitioned leader is unaware that it was deposed and that the membership has changed. It must not report a change as complete based
// on its stale membership.
func TestDeposedLeaderDoesNotCompleteMembershipChange(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, old, next := newLongTimeoutCluster(t)
		group := func(id uint64) *node.Group { return c.nodes[id].Group(1) }
		in := newCable(t, c.addresses[old])
		defer in.Close()
		at := func(client string) node.Change {
			return node.Change{Readdress: []node.Member{{ID: old, Address: in.Address(), Client: client}}}
		}
		changeMembers(t, group(old), at("first:1"))
		c.cutOff(old, true)
		in.set(true)
		c.awaitNewLeader(old, next)
		changeMembers(t, group(next), at("second:1"))

		ctx, cancel := context.WithTimeout(t.Context(), 20*c.tick)
		defer cancel()
		if m, err := group(old).ChangeMembership(ctx, at("first:1"), nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("ChangeMembership = %v with membership %s, want a timeout", err, &m)
		}
		if role := group(old).Status().Role; role != "leader" {
			t.Errorf("precondition failed: role = %s, want leader", role)
		}
		c.cutOff(old, false)
		in.set(false)
		m := changeMembers(t, group(old), at("first:1"))
		if got, _ := m.Member(old); got.Client != "first:1" {
			t.Errorf("member = %+v, want client address first:1", got)
		}
	})
}

// A transfer to a deposed leader must not succeed just because that node still has the leader role.
func TestDeposedLeaderDoesNotCompleteTransfer(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, old, next := newLongTimeoutCluster(t)
		c.cutOff(old, true)
		c.awaitNewLeader(old, next)
		ctx, cancel := context.WithTimeout(t.Context(), 20*c.tick)
		defer cancel()
		g := c.nodes[old].Group(1)
		if err := g.TransferLeadership(ctx, old); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("TransferLeadership = %v while node %d leads, want a timeout", err, c.nodes[next].Group(1).Leader())
		}
		if role := g.Status().Role; role != "leader" {
			t.Errorf("precondition failed: role = %s, want leader", role)
		}
	})
}
