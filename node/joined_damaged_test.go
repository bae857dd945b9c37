package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/wal"
)

// A node that joined, and whose log is damaged before it has got a snapshot, knows no members by itself.
// It asks whoever connects to it, and is added with a new log.
func TestJoinedNodeWithDamagedLogComesBack(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		four := c.join(4)
		leader := c.leader()
		c.add(leader, 3)
		c.stop(4)
		c.damageFirstTerm(4)
		s := c.startWatched(4)
		await(t, s, node.CorruptionDetected)
		c.change(leader, node.Change{Learn: []node.Member{four}})
		await(t, s, node.LogReset)
		c.ready()
		if got := c.agree(); got != 3 {
			t.Errorf("total %d, want 3", got)
		}
		wantMembers(t, c.groups[4].Membership(), []uint64{1, 2, 3}, []uint64{4})
		c.stop(4)
		c.start(4)
		c.ready()
	})
}

// damageFirstTerm gives the empty log of a node that is down two terms, as a leader would that has sent
// no snapshot yet, and flips a bit of the first.
func (c *testCluster) damageFirstTerm(id uint64) {
	c.t.Helper()
	o := c.nodeOptions(id)
	dir := filepath.Join(o.Dir, "wal")
	log, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: dir, SegmentBytes: o.SegmentBytes,
		Identity: wal.Identity{ClusterID: o.ClusterID, NodeID: id}})
	if err != nil {
		c.t.Fatal(err)
	}
	err = log.SetMetadata(clusterid.Record{UUID: c.nodes[1].Cluster().UUID}.Encode())
	for term := range uint64(2) {
		err = errors.Join(err, log.Append([]wal.Update{{Group: 1, State: &wal.State{Term: 2 + term}}}, true))
	}
	if err := errors.Join(err, log.Close()); err != nil {
		c.t.Fatal(err)
	}
	var first *wal.Frame
	_, err = wal.Inspect(wal.InspectOptions{FS: vfs.OS{}, Dir: dir, Visit: func(f *wal.Frame) error {
		if first == nil && f.Group == 1 {
			first = new(*f)
		}
		return nil
	}})
	if err != nil || first == nil {
		c.t.Fatalf("no frame in the log: %v", err)
	}
	file := filepath.Join(dir, first.File)
	b, err := os.ReadFile(file)
	if err != nil {
		c.t.Fatal(err)
	}
	b[first.Offset] ^= 1
	if err := os.WriteFile(file, b, 0o600); err != nil {
		c.t.Fatal(err)
	}
}

// A node that has lost the end of its log does not wait for a member that was removed since, and is
// gone: all present voters tell the members. In its own log there is no word of that.
func TestDamagedNodeWaitsForNoRemovedMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, smallSegments)
		c.ready()
		c.change(1, node.Change{Add: []node.Member{c.join(4)}, Remove: []uint64{2}})
		c.stop(2)
		c.fillSegments()
		c.add(1, 3)
		c.agree()
		c.stop(3)
		c.loseEndOfLog(3)
		c.start(3)
		c.ready()
		if got := c.agree(); got != 3 {
			t.Errorf("total %d, want 3", got)
		}
	})
}

// An initial member whose cluster exists does not wait for a member that does not respond.
func TestEmptyMemberOfAnExistingClusterWaitsForNoDeadOne(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 5, nil)
		c.ready()
		c.stop(5)
		c.wipe(1)
		c.start(1)
		c.ready()
	})
}

// The first members have all lost their directories after the group has moved to others. One that
// hears from these does not begin anew, nor do those that hear only from it.
func TestWipedFoundersDoNotBeginAnew(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered() // or no node knows that node 3 has lost anything
		c.add(1, 3)
		c.change(1, node.Change{Add: []node.Member{c.join(4), c.join(5)}, Remove: []uint64{1, 2}})
		for id := range uint64(3) {
			c.stop(id + 1)
			if err := os.RemoveAll(c.nodeOptions(id + 1).Dir); err != nil {
				t.Fatal(err)
			}
		}
		c.start(3)
		c.within("node 3 is refused", func() bool {
			return errors.Is(c.groups[3].Ready(), node.ErrRefused)
		})
		c.start(1)
		c.start(2)
		time.Sleep(time.Minute)
		for id := uint64(1); id <= 2; id++ {
			if err, uuid := c.groups[id].Ready(), c.nodes[id].Cluster().UUID; !errors.Is(err, node.ErrNotAdded) || uuid != "" {
				t.Errorf("node %d has the UUID %q and says %v", id, uuid, err)
			}
		}
		if got := c.add(4, 1); got != 4 {
			t.Errorf("total %d, want 4", got)
		}
	})
}

// Four of five first members with empty logs prove nothing to each other: any two of them may have lost
// theirs after they had elected a leader together with the fifth. The cluster begins when it answers.
func TestEmptyLogsAreNoWitnessesForEachOther(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 4, func(o *node.Options) {
			o.Members = append(o.Members, node.Member{ID: 5, Address: network.Address()})
		})
		for id, g := range c.groups {
			c.within("all but node 5 have answered", func() bool {
				err := g.Ready()
				if err == nil || errors.Is(err, node.ErrNoLeader) {
					t.Fatalf("node %d has begun: %v", id, err)
				}
				return strings.Contains(err.Error(), "no response from nodes 5;")
			})
		}
		c.start(5)
		c.ready()
	})
}
