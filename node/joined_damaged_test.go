package node_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/wal"
)

// A node that joined, and whose log is damaged before it has got a snapshot, knows no members by itself.
// It asks whoever connects to it, and is added in its next life.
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
		await(t, s, node.DamageFound)
		c.change(leader, node.Change{Learn: []node.Member{four}})
		await(t, s, node.LogRenewed)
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

// A first member that has heard of an election does not wait for ever for one that has not answered.
func TestFirstMemberThatIsLateWaitsForNoDeadOne(t *testing.T) {
	virtual(t, func(t *testing.T) {
		n, p := besideFakeLeader(t, func(o *node.Options) {
			o.Members, o.ElectionTicks = append(o.Members, node.Member{ID: 3, Address: network.Address()}), 10
		})
		g := startGroup(t, n)
		time.Sleep(time.Minute)
		if err := g.Ready(); !strings.Contains(fmt.Sprint(err), "no answer from 3;") {
			t.Fatalf("the node says %v, want that it waits for node 3", err)
		}
		const kindTerm = 6
		if err := p.Send(1, 1, kindTerm, binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, 5), 9)); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the node goes on as a later life", func() bool { return errors.Is(g.Ready(), node.ErrNewDisk) })
	})
}

// The first members have all lost their directories after the group has moved to others. One that
// hears from these does not begin anew, nor do those that hear only from it.
func TestWipedFoundersDoNotBeginAnew(t *testing.T) {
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
		for id := range uint64(2) {
			c.within("a founder has asked node 3 again and again, and waits", func() bool {
				err, asked := c.groups[id+1].Ready(), uint64(0)
				for _, p := range c.nodes[id+1].Peers() {
					if p.ID == 3 {
						asked = p.SentFrames
					}
				}
				return asked > 3 && (errors.Is(err, node.ErrRemoved) ||
					err != nil && strings.Contains(err.Error(), "asking the other members"))
			})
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
				return strings.Contains(err.Error(), "no answer from 5;")
			})
		}
		c.start(5)
		c.ready()
	})
}
