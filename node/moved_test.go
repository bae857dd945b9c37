package node_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/transport"
)

// connected waits until every running node is connected to every other one.
func (c *testCluster) connected() {
	c.t.Helper()
	c.within("all running nodes are connected", func() bool {
		for id, n := range c.nodes {
			peers := n.Peers()
			for other := range c.nodes {
				up := slices.ContainsFunc(peers, func(p transport.PeerStats) bool {
					return p.ID == other && p.Connected
				})
				if other != id && !up {
					return false
				}
			}
		}
		return true
	})
}

// A node that has moved finds those that run, and they find it, although they were not told where
// it is: a majority of which it is one needs no help of a third member, and there may be none.
func TestMovedNodeIsFoundBeforeItIsReaddressed(t *testing.T) {
	t.Parallel()
	for _, size := range []int{2, 3} {
		t.Run(fmt.Sprintf("one of %d", size), virtually(func(t *testing.T) {
			c := newTestCluster(t, size, nil)
			c.ready()
			c.connected()
			c.add(c.leader(), 1)
			led := c.leader() // one of two does not lead any more once the other one has stopped
			moved := led%uint64(size) + 1
			c.stop(moved)
			to := c.newMember(moved)
			c.start(moved)
			if size == 3 {
				c.stop(led)
			}
			c.ready()
			if got := c.add(moved, 1); got != 2 {
				t.Errorf("total %d, want 2", got)
			}
			m := c.change(c.leader(), node.Change{Readdress: []node.Member{to}})
			if is, _ := m.Member(moved); is.Address != to.Address {
				t.Errorf("the membership has node %d at %s, want %s", moved, is.Address, to.Address)
			}
			if size == 3 {
				c.start(led)
			}
			c.ready()
			c.connected()
			if got := c.agree(); got != 2 {
				t.Errorf("total %d, want 2", got)
			}
		}))
	}
}

// The leader has moved, and was told so by its own options. Its new address is for the others, one of
// which is down: it comes back with the old address in its own options, without the entry with the
// new one, and can acknowledge nothing of what the leader sends it until it finds the leader.
func TestMovedLeaderIsFoundByWhoWasDown(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.connected()
		down := c.leader()
		moved, other := down%3+1, (down+1)%3+1
		c.stop(moved)
		to := c.newMember(moved)
		c.start(moved)
		c.ready()
		c.connected()
		c.stop(down)
		c.within("the node that has moved leads", func() bool {
			err := c.groups[other].TransferLeadership(background(t), moved)
			return c.groups[moved].Status().Role == "leader" || err == nil
		})
		m := c.change(other, node.Change{Readdress: []node.Member{to}})
		c.within("the others know where it is", func() bool {
			is, _ := c.groups[other].Member(moved)
			return is.Address == to.Address && c.groups[other].Membership().Version >= m.Version
		})
		c.start(down)
		c.ready()
		c.connected()
		c.add(down, 1)
		if got := c.agree(); got != 1 {
			t.Errorf("total %d, want 1", got)
		}
	})
}

// The options say where clients find a first member, until a change stores its addresses.
func TestOptionsPlaceAFirstMemberUntilAChange(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) { o.Members[1].Client = "registered:1" })
		c.ready()
		c.registered()
		restartWith := func(client, want string) {
			t.Helper()
			c.stop(1)
			c.options.Members = slices.Clone(c.options.Members)
			c.options.Members[1].Client = client
			c.start(1)
			c.ready()
			c.add(1, 1)
			if m, _ := c.groups[1].Member(2); m.Client != want {
				t.Errorf("with %q in its options node 1 sends clients to %q, want %q", client, m.Client, want)
			}
		}
		restartWith("", "registered:1")
		restartWith("own:1", "own:1")
		c.within("node 1 leads", func() bool { return c.groups[2].TransferLeadership(background(t), 1) == nil })
		c.change(1, node.Change{Readdress: []node.Member{{ID: 2, Client: "own:1"}}}) // no news to this leader, but to the others
		restartWith("stale:1", "own:1")
	})
}

// Two members swap their addresses, so each finds itself where it looks for the other one, and the third member finds the wrong one.
func TestMembersSwapTheirAddresses(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, test := range []struct {
		name       string
		remembered bool   // the addresses are in the membership
		files      string // which ones have the new addresses: "all", or each node its "own"
		third      string // the member that stays "runs", "restarts" or "is down"
	}{
		{"first members", false, "all", "runs"},
		{"first members", false, "all", "restarts"},
		{"first members", false, "all", "is down"},
		{"remembered", true, "all", "runs"},
		{"remembered", true, "all", "restarts"},
		{"remembered", true, "all", "is down"},
		{"remembered", true, "own", "runs"},
		{"remembered", true, "own", "restarts"},
		{"remembered", true, "own", "is down"},
	} {
		t.Run(fmt.Sprintf("%s, %s files, the third %s", test.name, test.files, test.third), virtually(func(t *testing.T) {
			c := newTestCluster(t, 3, nil)
			c.ready()
			a, b := uint64(2), uint64(3)
			if test.files == "own" { // nodes that were added, whose options name no other node
				a, b = 4, 5
				c.change(1, node.Change{Add: []node.Member{c.join(a), c.join(b)}, Remove: []uint64{2, 3}})
				c.stop(2)
				c.stop(3)
			} else if test.remembered {
				c.change(1, node.Change{Readdress: c.options.Members})
			}
			c.ready()
			c.registered()
			c.add(1, 1)
			c.agree()
			c.connected()
			was, _ := c.groups[1].Member(a)
			other, _ := c.groups[1].Member(b)
			swapped := []node.Member{{ID: a, Address: other.Address}, {ID: b, Address: was.Address}}
			c.stop(a)
			c.stop(b)
			if test.files == "own" {
				c.joining[a], c.joining[b] = swapped[0], swapped[1]
			} else {
				c.options.Members = append(c.options.Members[:1:1], swapped...)
			}
			if test.third != "runs" {
				c.stop(1)
			}
			if test.third == "restarts" {
				c.start(1)
			}
			c.start(a)
			c.start(b)
			c.connected()
			c.ready()
			c.add(a, 1)
			c.change(b, node.Change{Readdress: swapped})
			if test.third == "is down" {
				c.start(1)
			}
			c.connected()
			c.ready()
			c.add(1, 1)
			if got := c.agree(); got != 3 {
				t.Errorf("total %d, want 3", got)
			}
		}))
	}
}

// Each of three members takes the address of the next one.
func TestMembersRotateTheirAddresses(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		before := c.options.Members
		c.change(1, node.Change{Readdress: before})
		c.add(1, 1)
		c.agree()
		c.options.Members = nil
		for i, m := range before {
			c.options.Members = append(c.options.Members, node.Member{ID: m.ID, Address: before[(i+1)%3].Address})
		}
		c.restart()
		c.connected()
		c.ready()
		if got := c.add(2, 1); got != 2 {
			t.Errorf("total %d, want 2", got)
		}
	})
}
