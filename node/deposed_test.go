package node_test

import (
	"context"
	"errors"
	"testing"

	"github.com/connectraft/connect/node"
)

// underBlindLeader makes a cluster of which node old leads, and goes on to do so for as long as a test takes when it is cut off.
func underBlindLeader(t *testing.T) (c *linkedCluster, old, next uint64) {
	t.Helper()
	c, old, next = newLinkedCluster(t, 1, tick), 1, 2
	c.electionTicks = map[uint64]int{old: 1000}
	c.restart(old)
	c.within("the node leads that does not notice", func() bool {
		return c.nodes[next].Group(1).TransferLeadership(background(t), old) == nil
	})
	return c, old, next
}

// replaced waits until next follows another leader than old, or leads.
func (c *linkedCluster) replaced(old, next uint64) {
	c.Helper()
	c.within("the others have a leader", func() bool {
		leader := c.nodes[next].Group(1).Leader()
		return leader != 0 && leader != old
	})
}

// A leader that is cut off does not hear for a while that another one has taken its place, and that the members are not
// what they were. A change that was made and undone since is not complete, whatever it says.
func TestDeposedLeaderCallsNoChangeComplete(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, old, next := underBlindLeader(t)
		group := func(id uint64) *node.Group { return c.nodes[id].Group(1) }
		in := newCable(t, c.addresses[old])
		defer in.Close()
		at := func(client string) node.Change {
			return node.Change{Readdress: []node.Member{{ID: old, Address: in.Address(), Client: client}}}
		}
		changeMembers(t, group(old), at("first:1"))
		c.cutOff(old, true)
		in.set(true)
		c.replaced(old, next)
		changeMembers(t, group(next), at("second:1"))

		ctx, cancel := context.WithTimeout(t.Context(), 20*c.tick)
		defer cancel()
		if m, err := group(old).ChangeMembership(ctx, at("first:1"), nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the change ended with %v and %s while the others have it otherwise", err, &m)
		}
		if role := group(old).Status().Role; role != "leader" {
			t.Errorf("the old leader is a %s: the test shows nothing", role)
		}
		c.cutOff(old, false)
		in.set(false)
		m := changeMembers(t, group(old), at("first:1"))
		if is, _ := m.Member(old); is.Client != "first:1" {
			t.Errorf("the membership has %+v after the change", is)
		}
	})
}

// Nor is a transfer to that leader complete.
func TestDeposedLeaderHasNotTakenOver(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, old, next := underBlindLeader(t)
		c.cutOff(old, true)
		c.replaced(old, next)
		ctx, cancel := context.WithTimeout(t.Context(), 20*c.tick)
		defer cancel()
		g := c.nodes[old].Group(1)
		if err := g.TransferLeadership(ctx, old); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the transfer ended with %v while node %d leads", err, c.nodes[next].Group(1).Leader())
		}
		if role := g.Status().Role; role != "leader" {
			t.Errorf("the old leader is a %s: the test shows nothing", role)
		}
	})
}
