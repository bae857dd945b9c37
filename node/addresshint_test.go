package node_test

import (
	"net"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// grownCluster has member 1, which has bootstrapped alone and leads, and members 2 and 3, whose options name only themselves.
func grownCluster(t *testing.T) *testCluster {
	c := newTestCluster(t, 1, nil)
	c.change(1, node.Change{Add: []node.Member{c.join(2), c.join(3)}})
	c.ready()
	return c
}

// move restarts a member at a new address, and waits until all members are connected and ready.
func (c *testCluster) move(id uint64) node.Member {
	c.t.Helper()
	c.stop(id)
	m := c.newMember(id)
	c.start(id)
	c.connected()
	c.ready()
	return m
}

func TestJoinedMemberMovesWhileTheInitialMemberLeads(t *testing.T) {
	t.Parallel()
	for name, snapshots := range map[string]bool{"from the log": false, "from a snapshot": true} {
		t.Run(name, virtually(func(t *testing.T) {
			c := grownCluster(t)
			if snapshots {
				if _, err := c.groups[3].Snapshot(background(t)); err != nil {
					t.Fatal(err)
				}
			}
			c.move(3)
			c.add(3, 1)
		}))
	}
}

// The initial member moves while the others are down, so their hint is outdated. They follow its handshake, and get a new hint.
func TestInitialMemberMovesWhileTheOthersAreDown(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := grownCluster(t)
		c.stopAllBut(0)
		moved := c.newMember(1)
		for id := range uint64(3) {
			c.start(id + 1)
		}
		c.connected()
		c.ready()
		time.Sleep(20 * tick) // several rounds of the membership loop
		c.add(3, 1)

		c.stopAllBut(0)
		c.start(3)
		c.within("node 3 has the address of node 1, which is down", func() bool {
			m, _ := c.groups[3].Member(1)
			return m.Address == moved.Address
		})
	})
}

func TestInitialMemberReturnsAfterTheOthersWereReplaced(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := grownCluster(t)
		c.stop(1)
		c.change(2, node.Change{Add: []node.Member{c.join(4), c.join(5)}})
		c.change(4, node.Change{Remove: []uint64{2, 3}})
		c.stop(2)
		c.stop(3)
		c.start(1)
		c.ready()
		c.add(1, 1)
	})
}

func TestOptionsOverrideTheAddressHint(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := grownCluster(t)
		relay := newCable(t, c.options.Members[0].Address)
		defer relay.Close()
		c.stop(2)
		c.options.Others = []node.Member{{ID: 1, Address: relay.Address()}}
		c.start(2)
		c.connected()
		c.ready()

		for id, want := range map[uint64]string{2: relay.Address(), 3: c.options.Members[0].Address} {
			for _, p := range c.nodes[id].Peers() {
				if p.ID == 1 && p.Address != want {
					t.Errorf("node %d dials node 1 at %s, want %s", id, p.Address, want)
				}
			}
		}
	})
}

func TestNodeOnPortZeroAdvertisesItsPort(t *testing.T) {
	virtual(t, func(t *testing.T) {
		l := listen(t)
		host, _, _ := net.SplitHostPort(l.Addr().String())
		c := newTestCluster(t, 1, func(o *node.Options) { o.Members[0].Address, o.PeerListener = net.JoinHostPort(host, "0"), l })
		c.options.PeerListener = nil

		c.change(1, node.Change{Add: []node.Member{c.join(2)}})
		c.ready()
		for id, g := range c.groups {
			if m, _ := g.Member(1); m.Address != l.Addr().String() {
				t.Errorf("node %d has the address %q for node 1, want %s", id, m.Address, l.Addr())
			}
		}
	})
}
