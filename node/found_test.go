package node_test

import (
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/transport"
)

// pair are the options of node 1, which begins a cluster, and of node 2, which is to join it.
func pair(t *testing.T) (first, joins node.Options) {
	t.Helper()
	one, two := node.Member{ID: 1, Address: network.Address()}, node.Member{ID: 2, Address: network.Address()}
	o := node.Options{ClusterID: "test", Tick: tick, SyncTimeout: waitMax,
		SegmentBytes: segmentBytes, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}
	first, joins = o, o
	first.ID, first.Dir, first.Members, first.Others = 1, t.TempDir(), []node.Member{one}, []node.Member{two}
	joins.ID, joins.Dir, joins.Members, joins.Others = 2, t.TempDir(), []node.Member{two}, []node.Member{one}
	joins.Join = true
	return first, joins
}

func startGroup(t *testing.T, n *node.Node) *node.Group {
	t.Helper()
	g, err := n.StartGroup(1, &sum{})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// A new cluster waits for the answer of a node that is to join, runs, and may know a cluster that lives, however
// long that takes.
func TestNewClusterWaitsForARunningNodeThatJoins(t *testing.T) {
	virtual(t, func(t *testing.T) {
		first, joins := pair(t)
		two := openNode(t, joins) // it answers when its group has started
		g := startGroup(t, openNode(t, first))
		eventually(t, "the time for nodes that cannot be reached is over", func() bool {
			err := g.Ready()
			if err == nil {
				t.Fatal("node 1 has begun without an answer")
			}
			return strings.Contains(err.Error(), "no answer from 2, which may know a cluster that lives; they run")
		})
		startGroup(t, two)
		eventually(t, "node 1 serves", func() bool { return g.Ready() == nil })
	})
}

// One that cannot be reached, because it is not installed yet, does not keep a new cluster from beginning.
func TestNewClusterBeginsWithoutANodeThatDoesNotRun(t *testing.T) {
	virtual(t, func(t *testing.T) {
		first, _ := pair(t)
		g := startGroup(t, openNode(t, first))
		eventually(t, "node 1 serves", func() bool { return g.Ready() == nil })
	})
}

// Node 3 is left of the first members, and its file names no other node. It loses its directory and begins a
// cluster of its own, before those that joined can refuse it. It stops as soon as they do, and does not begin again.
func TestClusterBegunByMistakeIsGivenUp(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		c.change(1, node.Change{Add: []node.Member{c.join(4), c.join(5)}, Remove: []uint64{1, 2}})
		for id := range uint64(5) {
			c.stop(id + 1)
		}
		if err := os.RemoveAll(c.nodeOptions(3).Dir); err != nil {
			t.Fatal(err)
		}
		c.options.Members = c.options.Members[2:]
		c.start(3)
		c.add(3, 1)
		c.options.Others = c.options.Members // nodes 4 and 5 have node 3 in their files
		c.start(4)
		c.start(5)
		c.within("node 3 gives up", func() bool { return errors.Is(c.groups[3].Ready(), node.ErrGroupFailed) })
		if why := c.groups[3].Ready().Error(); !strings.Contains(why, "another one of this name lives") {
			t.Errorf("node 3 says %q, want why", why)
		}
		c.within("node 3 stops", func() bool { return c.nodes[3].Err() != nil })
		c.stop(3)
		c.start(3)
		c.ready()
		if got := c.agree(); got != 0 {
			t.Errorf("total %d, want nothing of what was written to the other cluster", got)
		}
		c.wantEnded(3, "wal.ended")
	})
}

// All first members were replaced, and begin a new cluster while those that joined do not run. They stop when these
// come back, although no node remembers that they were removed.
func TestClusterBegunWhileTheOtherWasDownIsGivenUp(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		c.change(1, node.Change{Add: []node.Member{c.join(4), c.join(5), c.join(6)}, Remove: []uint64{1, 2, 3}})
		for id := range uint64(6) {
			c.stop(id + 1)
		}
		for id := range uint64(3) {
			if err := os.RemoveAll(c.nodeOptions(id + 1).Dir); err != nil {
				t.Fatal(err)
			}
			c.start(id + 1)
		}
		c.within("the new cluster serves", func() bool {
			return c.groups[1].Ready() == nil && c.groups[2].Ready() == nil && c.groups[3].Ready() == nil
		})
		c.options.Others = c.options.Members
		for id := range uint64(3) {
			c.start(id + 4)
		}
		c.noMajorityOfFirst()
	})
}

// All first members were replaced and are installed anew with a file from before: it names none of those that know
// better, which go on. These find them, and the new cluster stops.
func TestReplacedMembersAreFoundByThoseThatStay(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		old := c.options.Members
		joined := []node.Member{c.join(4), c.join(5), c.join(6)}
		for id := uint64(4); id <= 6; id++ { // they have the old ones in their files
			c.stop(id)
			c.options.Others = old
			c.start(id)
		}
		c.options.Others = nil
		c.change(1, node.Change{Add: joined, Remove: []uint64{1, 2, 3}})
		for id := uint64(1); id <= 3; id++ {
			c.stop(id)
			if err := os.RemoveAll(c.nodeOptions(id).Dir); err != nil {
				t.Fatal(err)
			}
		}
		c.within("the others refuse those that have left", func() bool {
			return !slices.ContainsFunc(c.nodes[4].Peers(), func(p transport.PeerStats) bool { return p.ID <= 3 })
		})
		for id := uint64(1); id <= 3; id++ {
			c.start(id)
		}
		c.noMajorityOfFirst()
	})
}

// noMajorityOfFirst waits until two of the three first members have stopped, or begin nothing: the third one can have
// no leader then.
func (c *testCluster) noMajorityOfFirst() {
	c.t.Helper()
	c.within("two first members take no part", func() bool {
		n := 0
		for id := uint64(1); id <= 3; id++ {
			err := c.groups[id].Ready()
			if errors.Is(err, node.ErrGroupFailed) || errors.Is(err, node.ErrRemoved) {
				n++
			}
		}
		return n >= 2
	})
}
