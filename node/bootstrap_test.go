package node_test

import (
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
)

// pair returns the options of node 1, which bootstraps a cluster, and of node 2, which joins it.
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

// Bootstrap waits indefinitely for a joining node that is running but has not reported whether it has data.
func TestBootstrapWaitsForAStartingNode(t *testing.T) {
	for name, then := range map[string]func(*testing.T, *node.Node){
		"until it has started": func(t *testing.T, n *node.Node) { startGroup(t, n) },
		"until it has stopped": func(_ *testing.T, n *node.Node) { n.Close() },
	} {
		t.Run(name, virtually(func(t *testing.T) {
			first, joins := pair(t)
			two := openNode(t, joins)
			g := startGroup(t, openNode(t, first))
			time.Sleep(5 * settleTime)
			if err := g.Ready(); !strings.Contains(fmt.Sprint(err), "nodes 2 are still starting") {
				t.Fatalf("node 1: Ready = %v, want it to wait for node 2", err)
			}
			then(t, two)
			eventually(t, "node 1 serves", func() bool { return g.Ready() == nil })
		}))
	}
}

// A joining node that is unreachable because it is not installed yet does not block bootstrap.
func TestBootstrapIgnoresUnreachableJoiningNode(t *testing.T) {
	virtual(t, func(t *testing.T) {
		first, _ := pair(t)
		g := startGroup(t, openNode(t, first))
		eventually(t, "node 1 serves", func() bool { return g.Ready() == nil })
	})
}

// Node 3 is the last remaining initial member, and its config lists no other node. It loses its directory and bootstraps alone. It
// rejects clients as soon as the other members dial it, and keeps its log.
func TestMemberThatBootstrappedAloneRejectsClients(t *testing.T) {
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
		c.awaitReadyError(3, "probably bootstrapped by mistake")
		c.stop(3)
		c.start(3)
		c.awaitReadyError(3, "probably bootstrapped by mistake")
		c.wantRetired(3)

		c.wipe(3)
		c.options.Others = []node.Member{c.joining[4], c.joining[5]}
		c.start(3)
		c.ready()
		if got := c.agree(); got != 0 {
			t.Errorf("total = %d, want 0: the other cluster's writes must be discarded", got)
		}
	})
}

// An older cluster is misconfigured with an established single node as its member 1. The single node must continue to serve.
func TestEstablishedSingleNodeIgnoresDials(t *testing.T) {
	virtual(t, func(t *testing.T) {
		staging, production := newSite(t), newSite(t)
		staging.bootstrap(1, 2, 3)
		staging.stop(1, 2, 3)
		production.bootstrap(1)
		production.stop(1)
		time.Sleep(time.Hour)
		production.bootstrap(1)
		staging.addresses[1] = production.addresses[1]
		staging.start(2, []uint64{1, 2, 3})
		time.Sleep(settleTime)
		production.wantServing(1)
	})
}

// All nodes start with their volumes unmounted, and bootstrap a second cluster. Once one volume is remounted, the other nodes reject
// clients. Remounting a quorum of volumes restores the original cluster.
func TestBootstrapWithoutTheVolumes(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s, all := newSite(t), []uint64{1, 2, 3}
		s.bootstrap(all...)
		s.stop(all...)
		volumes, uuid := s.dir, s.nodes[1].Cluster().UUID
		s.dir = t.TempDir()
		s.bootstrap(all...)
		s.dir = volumes
		s.start(1, all)
		time.Sleep(settleTime)
		s.wantRejected("probably bootstrapped by mistake", 2, 3)
		s.start(2, all)
		time.Sleep(settleTime)
		s.wantServing(1, 2)
		s.wantRejected(uuid, 3)
		if err := s.nodes[3].Err(); err != nil {
			t.Errorf("the conflict has stopped node 3: %v", err)
		}
	})
}

// All initial members were replaced, and are installed again. They bootstrap only if their files name no node of the existing cluster,
// and do not disturb it either way.
func TestReplacedMembersAreReinstalled(t *testing.T) {
	fulltest.Only(t)
	for name, namesOthers := range map[string]bool{"current config": true, "original config": false} {
		t.Run(name, virtually(func(t *testing.T) {
			c := newTestCluster(t, 3, nil)
			c.ready()
			joined := []node.Member{c.join(4), c.join(5), c.join(6)}
			c.change(1, node.Change{Add: joined, Remove: []uint64{1, 2, 3}})
			for id := uint64(1); id <= 3; id++ {
				c.wipe(id)
			}
			time.Sleep(settleTime)
			if namesOthers {
				c.options.Others = joined
			}
			for id := uint64(1); id <= 3; id++ {
				c.start(id)
			}
			time.Sleep(5 * settleTime)
			if uuid := c.nodes[1].Cluster().UUID; (uuid == "") != namesOthers || uuid == c.nodes[4].Cluster().UUID {
				t.Errorf("node 1: unexpected cluster UUID %q", uuid)
			}
			c.serves(1, 4, 5, 6)
		}))
	}
}
