package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// startSum starts a group through StartGroup, and waits until it is ready.
func (c *testCluster) startSum(id, group uint64) {
	c.t.Helper()
	g, err := c.nodes[id].StartGroup(group, new(sum))
	if err == nil {
		err = g.WaitReady(background(c.t))
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

func TestStartGroupWithARemovedID(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 1, withMachines), background(t)
		if err := errors.Join(c.nodes[1].CreateGroup(ctx, 5), c.nodes[1].RemoveGroup(ctx, 5)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.nodes[1].StartGroup(5, new(sum)); !errors.Is(err, node.ErrGroupRemoved) {
			t.Errorf("got %v, want ErrGroupRemoved", err)
		}
		c.stop(1)

		// Before group 1 has started, the removal is unknown. The group fails later, and keeps its data.
		for run := range uint64(2) {
			c.open(1)
			c.startSum(1, 5)
			if got := c.addTo(1, 5, 1); got != run+1 {
				t.Errorf("the sum is %d, want %d", got, run+1)
			}

			c.serve(1)
			g := c.nodes[1].Group(5)
			c.within("group 5 fails", func() bool { return strings.Contains(g.Status().Failed, "use another") })
			c.createGroup(1, 10+run) // the catalog has been swept by now
			if _, err := g.Propose(ctx, number(1)); !errors.Is(err, node.ErrGroupFailed) {
				t.Errorf("got %v, want ErrGroupFailed", err)
			}
			c.stop(1)
		}
	})
}

func TestCreateGroupRejectsTheIDOfAPeersGroup(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 1, withMachines), background(t)
		c.startSum(1, 2)
		c.startSum(1, 3)
		_, _ = c.nodes[1].Group(3).Propose(ctx, []byte("panic")) // a failed replica has a history too
		c.change(1, node.Change{Add: []node.Member{c.join(2), c.join(3)}})

		for _, id := range []uint64{2, 3} {
			if err := c.nodes[2].CreateGroup(ctx, id); !errors.Is(err, node.ErrGroupExists) {
				t.Errorf("group %d: got %v, want ErrGroupExists", id, err)
			}
		}
		short, cancel := context.WithTimeout(ctx, tick)
		defer cancel()
		if err := c.nodes[2].CreateGroup(short, 2); !errors.Is(err, node.ErrGroupExists) {
			t.Errorf("with a short deadline: got %v, want ErrGroupExists", err)
		}
		if ids, err := c.nodes[2].Catalog(ctx); err != nil || len(ids) != 1 {
			t.Errorf("the catalog is %v, %v; want only group 1", ids, err)
		}

		c.restart()
		c.ready()
		for id, n := range c.nodes { // only node 1 has the log
			if err := n.CreateGroup(ctx, 2); !errors.Is(err, node.ErrInvalidChange) {
				t.Errorf("node %d: got %v, want ErrInvalidChange", id, err)
			}
		}
	})
}

// The start of node 1's log lists only node 1, but every voter has the data by now.
func TestCreateGroupAdoptsAGroupThatEveryVoterHas(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, withMachines)
		c.startSum(1, 2)
		c.addTo(1, 2, 1000)
		add := node.Change{Add: []node.Member{c.join(2)}}
		c.change(1, add)
		if _, err := c.nodes[2].StartGroup(2, new(sum)); err != nil {
			t.Fatal(err)
		}
		changeMembers(t, c.nodes[1].Group(2), add)

		c.restart()
		c.ready()
		c.createGroup(1, 2)
		c.awaitSum(2, 2, 1000)
	})
}

// Node 1 is down while the others create a group with the ID of its own. The new leader then sends it entries, or a snapshot.
func TestReturningReplicaOfAReusedGroupIDStopsWithItsData(t *testing.T) {
	t.Parallel()
	for _, isCompacted := range []bool{false, true} {
		t.Run(fmt.Sprint("compacted=", isCompacted), virtually(func(t *testing.T) {
			time.Sleep(time.Until(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))) // virtual time; terms derive from it only after 2025
			c, ctx := newTestCluster(t, 1, withMachines), background(t)
			c.startSum(1, 2)
			c.addTo(1, 2, 1000)
			c.options.SnapshotEntries = 20
			c.change(1, node.Change{Add: []node.Member{c.join(2), c.join(3)}})
			old := c.nodes[1].Group(2).Status()
			c.stop(1)

			c.within("a new leader", func() bool { return c.groups[2].IsLeader() || c.groups[3].IsLeader() })
			if err := c.nodes[2].CreateGroup(ctx, 2); err != nil {
				t.Fatal(err)
			}
			c.everywhere(2, true)
			for range 3 {
				c.addTo(2, 2, 1)
			}
			if isCompacted {
				c.within("the new log is compacted", func() bool {
					c.addTo(2, 2, 1)
					return min(c.nodes[2].Group(2).Status().FirstIndex, c.nodes[3].Group(2).Status().FirstIndex) > old.LastIndex+10
				})
			}

			g, err := c.open(1).StartGroup(2, new(sum))
			if err != nil {
				t.Fatal(err)
			}
			c.serve(1)
			c.within("the old replica stops", func() bool { return strings.Contains(g.Status().Failed, "the leader lacks entries") })

			c.stopAllBut(1)
			c.stop(1)
			c.open(1)
			c.startSum(1, 2)
			if got := c.addTo(1, 2, 0); got != 1000 {
				t.Errorf("the sum of the old group is %d, want 1000", got)
			}
		}))
	}
}

// blockedSum blocks in Apply until release is closed.
type blockedSum struct {
	sum
	release chan struct{}
}

func (s *blockedSum) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	<-s.release
	return s.sum.Apply(meta, command)
}

func TestLaggingNodeDoesNotMistakeACreatedGroupForAStartedOne(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 3, withMachines), background(t)
		c.ready()
		leader, lagging, machine := c.leader(), c.follower(), &blockedSum{release: make(chan struct{})}
		c.stop(lagging)
		g, err := c.open(lagging).StartGroup(1, machine)
		if err != nil || g.WaitReady(ctx) != nil {
			t.Fatal("the node did not start: ", err)
		}

		time.AfterFunc(20*tick, func() { close(machine.release) })
		c.add(leader, 1)
		if err := c.nodes[leader].CreateGroup(ctx, 2); err != nil {
			t.Fatal(err)
		}
		err = c.nodes[lagging].CreateGroup(ctx, 2)
		known := private.Of(c.nodes[lagging]).KnownGroups()
		if !errors.Is(err, node.ErrGroupExists) || strings.Contains(err.Error(), "StartGroup") || len(known) != 2 {
			t.Errorf("got %v with groups %v, want the catalog's ErrGroupExists with groups 1 and 2", err, known)
		}
	})
}

func TestRemovalFromGroup1WarnsOfOtherGroups(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		caller      uint64
		changesBoth bool
	}{{2, false}, {4, false}, {1, false}, {2, true}, {4, true}, {1, true}} {
		t.Run(fmt.Sprintf("%+v", test), virtually(func(t *testing.T) {
			var log bytes.Buffer
			c := newTestCluster(t, 3, withMachines)
			c.ready()
			c.logTo = slog.NewTextHandler(&log, nil)
			c.restart()
			c.ready()
			if err := c.nodes[2].CreateGroup(background(t), 7); err != nil {
				t.Fatal(err)
			}
			c.everywhere(7, true)

			add, remove := node.Change{Add: []node.Member{c.join(4)}}, node.Change{Remove: []uint64{1}}
			c.change(2, add)
			if test.changesBoth {
				changeMembers(t, c.nodes[2].Group(7), add)
				changeMembers(t, c.nodes[test.caller].Group(7), remove)
			}
			c.change(test.caller, remove)

			c.stopAllBut(0)
			if warns := strings.Contains(log.String(), "member=1 groups=[7]"); warns == test.changesBoth {
				t.Errorf("warning = %v:\n%s", warns, &log)
			}
		}))
	}
}

func TestRemovalFromGroup1DoesNotWarnOfAChangeThatIsNotAppliedLocally(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var log bytes.Buffer
		c := newTestCluster(t, 3, withMachines)
		c.ready()

		const caller = 2
		machine := &blockedSum{release: make(chan struct{})}
		release := sync.OnceFunc(func() { close(machine.release) })
		defer release()
		c.stop(caller)
		c.logTo = slog.NewTextHandler(&log, nil)
		c.options.Machines = func(uint64) (statemachine.Machine, error) { return machine, nil }
		c.start(caller)
		c.logTo = nil
		withMachines(&c.options)
		c.ready()

		if err := c.nodes[1].CreateGroup(background(t), 7); err != nil {
			t.Fatal(err)
		}
		c.everywhere(7, true)
		add, remove := node.Change{Add: []node.Member{c.join(4)}}, node.Change{Remove: []uint64{1}}
		c.change(caller, add)
		changeMembers(t, c.nodes[3].Group(7), add)
		c.everywhere(7, true)
		c.within("node 3 leads group 7", func() bool { return c.nodes[3].Group(7).TransferLeadership(background(t), 3) == nil })

		c.addTo(3, 7, 1) // blocks the caller's replica
		changeMembers(t, c.nodes[caller].Group(7), remove)
		c.change(caller, remove)
		if _, isMember := c.nodes[caller].Group(7).Member(1); !isMember {
			t.Error("the caller's replica has applied the removal, want it to lag")
		}

		release()
		c.stopAllBut(0)
		if strings.Contains(log.String(), "member=1 groups=[7]") {
			t.Errorf("false warning:\n%s", &log)
		}
	})
}

// newPartitionableCluster returns three nodes, and a function that drops all packets of one.
func newPartitionableCluster(t *testing.T) (c *testCluster, isolate func(id uint64)) {
	var own memnet.Network
	c = newTestCluster(t, 0, withMachines)
	for id := range uint64(3) {
		c.options.Members = append(c.options.Members, node.Member{ID: id + 1, Address: own.Address()})
	}

	for _, m := range c.options.Members {
		listener, err := own.Listen(m.Address)
		if err != nil {
			t.Fatal(err)
		}
		host := own.Host(m.ID, m.Address)
		c.options.PeerListener = listener
		c.options.PeerDial = func(ctx context.Context, to string) (net.Conn, error) { return host.DialContext(ctx, "", to) }
		c.start(m.ID)
	}
	t.Cleanup(func() {
		own.Drop(nil)
		c.stopAllBut(0)
		time.Sleep(waitMax) // on the virtual clock, until the network's retransmissions have ended
	})

	c.ready()
	return c, func(id uint64) { own.Drop(func(p memnet.Packet) bool { return p.Involves(id) }) }
}

func TestSilentPeerDelaysCreateGroupBriefly(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, isolate := newPartitionableCluster(t)
		isolate(c.follower())
		start := time.Now()
		if err := c.nodes[c.leader()].CreateGroup(background(t), 2); err != nil || time.Since(start) > 10*tick {
			t.Errorf("got %v after %v, want success within an election timeout", err, time.Since(start))
		}
	})
}

func TestSilentPeerLeavesCreateGroupTimeToSucceed(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, isolate := newPartitionableCluster(t)
		isolate(c.follower())
		n := c.nodes[c.leader()]

		short, cancel := context.WithTimeout(t.Context(), 3*tick)
		defer cancel()
		if err := n.CreateGroup(short, 2); err != nil {
			t.Errorf("with a deadline of three ticks: %v", err)
		}

		// A cancellation ends the check of the peers, so the group must not be created.
		canceled, cancel := context.WithCancel(t.Context())
		time.AfterFunc(tick, cancel)
		start := time.Now()
		if err := n.CreateGroup(canceled, 3); !errors.Is(err, context.Canceled) || time.Since(start) > tick {
			t.Errorf("got %v after %v, want the cancellation after one tick", err, time.Since(start))
		}
		if ids, err := n.Catalog(background(t)); err != nil || !slices.Equal(ids, []uint64{1, 2}) {
			t.Errorf("the catalog is %v, %v; want groups 1 and 2", ids, err)
		}
	})
}

func TestIsLeaderEndsBeforeTheRoleDoes(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, isolate := newPartitionableCluster(t)
		time.Sleep(40 * time.Second) // fast failover needs a history of heartbeats
		leader := c.leader()
		for id, g := range c.groups {
			if g.IsLeader() != (id == leader) {
				t.Errorf("node %d: IsLeader() = %v, but node %d leads", id, g.IsLeader(), leader)
			}
		}

		isolate(leader)
		c.within("IsLeader is false", func() bool { return !c.groups[leader].IsLeader() })
		if role := c.groups[leader].Status().Role; role != "leader" {
			t.Errorf("IsLeader was true until the node became a %s", role)
		}
	})
}
