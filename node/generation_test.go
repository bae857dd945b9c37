package node_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/node"
)

// Two of three nodes move to a new generation. They reject the third, which could otherwise continue as a follower.
func TestNodesOfAnotherGenerationAreRejected(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		for id := range uint64(3) {
			c.stop(id + 1)
		}
		g := generation.New("")
		for _, dir := range []string{"1", "2"} {
			if err := generation.Write(filepath.Join(c.dir, dir), g); err != nil {
				t.Fatal(err)
			}
		}
		for id := range uint64(3) {
			c.start(id + 1)
		}
		if leader := c.leader(); c.nodes[leader].Generation() != string(g) || c.nodes[3].Generation() != "" {
			t.Errorf("node %d leads in generation %q; node 3 has generation %q", leader, c.nodes[leader].Generation(),
				c.nodes[3].Generation())
		}
		isRejected := func(n *node.Node, peer uint64) bool {
			for _, p := range n.Peers() {
				if p.ID == peer {
					return !p.Connected && strings.Contains(p.LastError, "was restored or recovered without node 3")
				}
			}
			return false
		}
		c.within("both sides report the cause", func() bool { return isRejected(c.nodes[1], 3) && isRejected(c.nodes[3], 2) })
		c.within("the node of the previous generation reports the cause", func() bool {
			err := c.groups[3].Ready()
			if err == nil {
				t.Fatal("node 3 is ready, want an error")
			}
			return strings.Contains(err.Error(), "restored or recovered without this node")
		})
	})
}

// Two of three nodes restart with new data directories, as after a second restore from the same backup. The third rejects them, and
// therefore has no leader.
func TestNodeReportsRejectedPeers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		restore := func(ids ...uint64) {
			for _, id := range ids {
				c.wipe(id)
				skipBootstrap(t, c.nodeOptions(id))
			}
			for _, id := range ids {
				c.start(id)
			}
		}
		restore(1, 2, 3)
		c.ready()
		c.registered()
		restore(1, 2)
		c.within("node 3 reports why it has no leader", func() bool {
			err := c.groups[3].Ready()
			return err != nil && strings.Contains(err.Error(), "refuses others (1 2)")
		})
	})
}

func TestCorruptGenerationIsRejected(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		o := c.nodeOptions(1)
		c.stop(1)
		if err := os.WriteFile(filepath.Join(o.Dir, "generation"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if n, err := open(o); err == nil || !strings.Contains(err.Error(), "is corrupt") {
			t.Errorf("Open = %v, %v; want a corruption error", n, err)
		}
	})
}

// An empty node that joins a recovered cluster adopts the cluster's generation.
func TestNewNodesAdoptTheGeneration(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		c.stop(1)
		first := generation.New("")
		write := func(g generation.ID) {
			if err := generation.Write(filepath.Join(c.dir, "1"), g); err != nil {
				t.Fatal(err)
			}
		}
		write(first)
		c.start(1)
		c.ready()
		c.change(1, node.Change{Add: []node.Member{c.join(2)}})
		c.ready()
		c.stop(2)
		c.start(2)
		c.ready()
		if g := c.nodes[2].Generation(); g != string(first) {
			t.Errorf("new node: Generation = %q, want %s", g, first)
		}
		// The node now belongs to that generation, so it does not follow the next recovery.
		c.stop(1)
		write(generation.New(first))
		c.start(1)
		c.within("node 2 is rejected", func() bool {
			p := c.nodes[2].Peers()
			return len(p) == 1 && strings.Contains(p[0].LastError, "recovered without node 2")
		})
		if g := c.nodes[2].Generation(); g != string(first) {
			t.Errorf("a node with data switched to generation %s", g)
		}
	})
}

// A wiped member waits for a quorum while the operator recovers the cluster. It adopts the new generation without a restart.
func TestWaitingReplicaAdoptsRecoveredGeneration(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.stop(2)
		c.wipe(3)
		c.start(3)
		c.awaitReadyError(3, "looking for the leader")
		c.stop(1)
		g := generation.New("")
		for id := uint64(1); id <= 2; id++ {
			if err := generation.Write(c.nodeOptions(id).Dir, g); err != nil {
				t.Fatal(err)
			}
			c.start(id)
		}
		c.ready()
		c.restart()
		c.ready()
		if got := c.nodes[3].Generation(); got != string(g) {
			t.Errorf("node 3: Generation = %q, want %s", got, g)
		}
	})
}
