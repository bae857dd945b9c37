package node_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
)

// restartListing restarts some nodes with the given member IDs as Options.Members.
func (c *testCluster) restartListing(all []node.Member, listed []uint64, nodes ...uint64) {
	c.options.Members, c.options.Others = nil, nil
	for _, m := range all {
		if slices.Contains(listed, m.ID) {
			c.options.Members = append(c.options.Members, m)
		} else {
			c.options.Others = append(c.options.Others, m)
		}
	}
	for _, id := range nodes {
		if c.nodes[id] != nil {
			c.stop(id)
		}
		c.start(id)
	}
}

// wantVoters checks the voters of group 2 on the given nodes.
func (c *testCluster) wantVoters(want []uint64, nodes ...uint64) {
	c.t.Helper()
	c.serves(2, nodes...)
	for _, id := range nodes {
		if got := ids(c.nodes[id].Group(2).Membership().Voters); !slices.Equal(got, want) {
			c.t.Errorf("group 2 has voters %v on node %d, want %v", got, id, want)
		}
	}
}

func TestNodesWithDifferentMembersDoNotBootstrapAGroup(t *testing.T) {
	fulltest.Only(t)
	all := []uint64{1, 2, 3, 4, 5}
	for name, lists := range map[string][2][]uint64{"overlapping": {{1, 2, 3}, all}, "disjoint": {{1, 2}, {3, 4, 5}}} {
		t.Run(name, virtually(func(t *testing.T) {
			c := newTestCluster(t, 5, nil)
			c.ready()
			c.registered()
			members := c.options.Members
			c.restartListing(members, lists[0], 1, 2)
			c.restartListing(members, lists[1], 3, 4, 5)
			c.ready()

			// Node 5 is down, so no node can decide before all have proposed.
			c.stop(5)
			c.startOther(2, 1, 2, 3, 4)
			time.Sleep(5 * time.Second)
			c.start(5)
			c.startOther(2, 5)
			time.Sleep(time.Minute)
			for _, id := range all {
				if err := c.nodes[id].Group(2).Ready(); !strings.Contains(fmt.Sprint(err), "with other voters") {
					t.Errorf("node %d reports %v, want the conflict", id, err)
				}
			}

			c.restartListing(members, all, all...)
			c.startOther(2, all...)
			c.wantVoters(all, all...)
		}))
	}
}

func TestFirstNodeToStartAGroupDecidesItsVoters(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		c.restartListing(c.options.Members, []uint64{1, 2}, 1)
		c.ready()
		c.startOther(2, 1)
		time.Sleep(5 * time.Second)
		c.startOther(2, 2, 3)
		c.wantVoters([]uint64{1, 2}, 1, 2)
		if c.nodes[3].Group(2).Ready() == nil {
			t.Error("node 3 serves a group that it is not a member of")
		}
	})
}

// Members that were added later have random replica IDs. The program starts the group before group 1 has replayed its log.
func TestAddedMembersBootstrapAGroup(t *testing.T) {
	for name, keepsJoin := range map[string]bool{"without Join": false, "with Join": true} {
		t.Run(name, virtually(func(t *testing.T) {
			c := newTestCluster(t, 1, nil)
			c.ready()
			added := []node.Member{c.join(2), c.join(3)}
			c.change(1, node.Change{Add: added})
			c.ready()
			c.registered()

			c.options.Members = append(c.options.Members, added...)
			if !keepsJoin {
				clear(c.joining)
			}
			c.restart()
			c.startOther(2, 1, 2, 3)
			c.wantVoters([]uint64{1, 2, 3}, 1, 2, 3)
		}))
	}
}

// The initial member still lists only itself, and starts the new group before it has loaded the larger membership of group 1.
func TestInitialMemberDoesNotBootstrapAnExistingGroupAlone(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		all := append(slices.Clone(c.options.Members), c.join(2), c.join(3))
		c.change(1, node.Change{Add: all[1:]})
		c.ready()
		c.registered()
		clear(c.joining)
		c.restartListing(all, []uint64{1, 2, 3}, 2, 3)
		c.startOther(2, 2, 3)
		c.serves(2, 2, 3)
		c.addTo(2, 2, 7)

		c.stop(1)
		c.options.Members = all[:1]
		c.open(1)
		c.startOther(2, 1)
		c.serve(1)
		c.wantVoters([]uint64{1, 2, 3}, 1)
		if got := c.addTo(1, 2, 1); got != 8 {
			t.Errorf("sum = %d, want 8", got)
		}
	})
}

// startSecondOnDisk starts group 2 with an on-disk state.
func (c *testCluster) startSecondOnDisk(nodes ...uint64) {
	c.t.Helper()
	for _, id := range nodes {
		if _, err := c.nodes[id].StartGroup(2, &filed{}); err != nil {
			c.t.Fatal(err)
		}
	}
}

// stoppedClusterWithState returns a stopped cluster whose group 2 has added n once, and committed its state.
func stoppedClusterWithState(t *testing.T, size int, n uint64) *testCluster {
	c := newTestCluster(t, size, nil)
	c.ready()
	if size > 1 {
		c.registered()
	}
	c.startSecondOnDisk(ids(c.options.Members)...)
	c.serves(2, ids(c.options.Members)...)
	c.addTo(1, 2, n)
	time.Sleep(time.Second)
	c.stopAllBut(0)
	return c
}

// mountState replaces the state directory of a node with that of the same member of another cluster.
func (c *testCluster) mountState(id uint64, from *testCluster) (dir string) {
	c.t.Helper()
	dir = filepath.Join(c.nodeOptions(id).Dir, "state")
	if err := os.RemoveAll(dir); err != nil {
		c.t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(from.nodeOptions(id).Dir, "state"), dir); err != nil {
		c.t.Fatal(err)
	}
	return dir
}

func TestStateOfAnotherClusterIsNotUsed(t *testing.T) {
	fulltest.Only(t)
	for name, test := range map[string]struct{ losesLog, lacksUUID bool }{
		"intact log": {}, "new log": {losesLog: true}, "new log, state of release 0.4": {losesLog: true, lacksUUID: true},
	} {
		t.Run(name, virtually(func(t *testing.T) {
			other, c := stoppedClusterWithState(t, 3, 1000), stoppedClusterWithState(t, 3, 1)
			if test.losesLog {
				if err := os.RemoveAll(c.nodeOptions(3).Dir); err != nil {
					t.Fatal(err)
				}
				c.open(3) // creates a WAL without a UUID
				c.stop(3)
			}
			dir := c.mountState(3, other)
			if test.lacksUUID {
				if err := os.Remove(filepath.Join(dir, "2.cluster")); err != nil {
					t.Fatal(err)
				}
			}
			for id := range uint64(3) {
				c.start(id + 1)
			}
			c.startSecondOnDisk(1, 2)
			c.ready() // node 3 has reset its WAL by now
			c.startSecondOnDisk(3)
			c.serves(2, 3)

			r, err := c.nodes[3].Group(2).Read(background(t), nil, node.Linearizable)
			if err != nil || total(r.Answer) != 1 {
				t.Errorf("node 3 reads %d, %v; want 1", total(r.Answer), err)
			}
			if kept, err := filepath.Glob(filepath.Join(dir, "2.foreign-*", "sum")); len(kept) != 1 {
				t.Errorf("the other cluster's state was not kept: %v, %v", kept, err)
			}
		}))
	}
}

func TestSingleNodeRejectsTheStateOfAnotherCluster(t *testing.T) {
	virtual(t, func(t *testing.T) {
		other, c := stoppedClusterWithState(t, 1, 1000), stoppedClusterWithState(t, 1, 1)
		dir := c.mountState(1, other)
		c.start(1)
		if _, err := c.nodes[1].StartGroup(2, &filed{}); !strings.Contains(fmt.Sprint(err), "belongs to the cluster with UUID") {
			t.Errorf("StartGroup = %v, want a cluster UUID mismatch", err)
		}
		if _, err := os.Stat(filepath.Join(dir, "2", "sum")); err != nil {
			t.Errorf("the state was moved: %v", err)
		}
	})
}

// Nodes 1 and 2 run a new group when node 1 loses its disk. Node 3 starts the group only then, and its vote is needed.
func TestLateVoterElectsALeaderAfterOneLostDisk(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		c.startOther(2, 1, 2)
		c.serves(2, 1, 2)
		c.addTo(1, 2, 7)
		c.wipe(1)
		c.start(1)
		c.startOther(2, 1)
		c.within("the group has no leader", func() bool { return c.nodes[2].Group(2).Leader() == 0 })
		c.startOther(2, 3)
		c.serves(2, 1, 2, 3)
		if got := c.addTo(3, 2, 1); got != 8 {
			t.Errorf("sum = %d, want 8", got)
		}
	})
}

// Nodes 3, 4 and 5 are a majority of the cluster and agree on the voters, but the group already exists on the other two.
func TestMajorityDoesNotBootstrapAGroupAgain(t *testing.T) {
	fulltest.Only(t)
	for name, first := range map[string][]uint64{"overlapping": {1, 2, 3}, "disjoint": {1, 2}} {
		t.Run(name, virtually(func(t *testing.T) {
			c := newTestCluster(t, 5, nil)
			c.ready()
			c.registered()
			members := c.options.Members
			c.restartListing(members, first, 1, 2)
			c.restartListing(members, []uint64{3, 4, 5}, 3, 4, 5)
			c.ready()
			c.startOther(2, 1, 2)
			c.serves(2, 1, 2)
			c.addTo(1, 2, 7)
			c.stop(1)
			c.stop(2)

			c.startOther(2, 3, 4, 5)
			time.Sleep(10 * time.Second) // virtual time
			if c.nodes[3].Group(2).Ready() == nil {
				t.Errorf("group 2 was bootstrapped twice: sum = %d after adding 7 and 1", c.addTo(3, 2, 1))
			}
		}))
	}
}
