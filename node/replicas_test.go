package node_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/transport"
)

// startOther starts another group on the given nodes with StartGroup, bypassing CreateGroup.
func (c *testCluster) startOther(group uint64, ids ...uint64) {
	c.t.Helper()
	for _, id := range ids {
		if _, err := c.nodes[id].StartGroup(group, &sum{}); err != nil {
			c.t.Fatal(err)
		}
	}
}

// serves waits until a group is ready on some nodes, none of which may stop.
func (c *testCluster) serves(group uint64, ids ...uint64) {
	c.t.Helper()
	for _, id := range ids {
		c.within(fmt.Sprintf("group %d serves on node %d", group, id), func() bool {
			if err := c.nodes[id].Err(); err != nil {
				c.t.Fatalf("node %d has stopped: %v", id, err)
			}
			return c.nodes[id].Group(group).Ready() == nil
		})
	}
}

// lead makes a member the leader of the first group.
func (c *testCluster) lead(id uint64) {
	c.t.Helper()
	c.within(fmt.Sprintf("node %d leads", id), func() bool { return c.groups[id].TransferLeadership(background(c.t), id) == nil })
}

// A new version of the application starts a second group long after a member has rejoined with a new disk.
func TestGroupBootstrapsAfterRejoin(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		c.wipe(3)
		c.start(3)
		c.ready()
		c.startOther(2, 1, 2, 3)
		c.serves(2, 1, 2, 3)
	})
}

// One member is down while a second group bootstraps, and another starts that group late. Their logs are intact, so both keep them.
func TestMembersThatAreLateForAGroupKeepTheirLogs(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 5, nil)
		c.ready()
		c.registered()
		c.stop(4)
		c.startOther(2, 1, 2, 3, 5)
		for id := range uint64(3) {
			c.within("only the response of node 4 is missing", func() bool {
				return strings.Contains(fmt.Sprint(c.nodes[id+1].Group(2).Ready()), "no response from nodes 4;")
			})
		}
		c.stop(5)
		c.start(4)
		c.startOther(2, 4)
		c.serves(2, 1, 2, 3, 4)
		c.start(5)
		c.startOther(2, 5)
		c.serves(2, 5)
	})
}

// A new replica starts from a snapshot that contains the leader's previous address.
func TestNewReplicaFindsMembersThatMovedSinceItsSnapshot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, smallSegments)
		c.ready()
		c.change(1, node.Change{Readdress: c.options.Members})
		c.registered()
		c.grow(3)
		if _, err := c.groups[3].Snapshot(background(t)); err != nil {
			t.Fatal(err)
		}
		c.fillSegments()
		c.stop(1)
		c.options.Members[0].Address = network.Address()
		c.start(1)
		c.ready()
		c.change(2, node.Change{Readdress: c.options.Members[:1]})
		c.lead(1)
		c.agree()
		c.stop(3)
		c.loseEndOfLog(3)
		c.start(3)
		c.requireVoter(3, 0)
	})
}

// A cluster has grown from one node, and each node's options list only itself. The initial member's log loses its tail.
func TestInitialMemberOfGrownClusterRejoins(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) { smallSegments(o); o.ReplaceAfter = waitMax / 3 })
		c.ready()
		c.change(1, node.Change{Add: []node.Member{c.join(2), c.join(3)}})
		c.registered()
		c.fillSegments()
		c.agree()
		c.stop(1)
		c.loseEndOfLog(1)
		c.start(1)
		c.requireVoter(1, 0)
	})
}

// Node 2 is down while member 4, which has rejoined before, is removed and reinstalled. Node 2's stale membership must not retire the new
// replica.
func TestLaggingMemberDoesNotRetireNewReplica(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.change(1, node.Change{Add: []node.Member{c.join(4)}})
		c.registered()
		c.wipe(4)
		c.start(4)
		c.ready()
		c.lead(1)
		c.agree()
		c.stop(2)
		gone := c.change(1, node.Change{Remove: []uint64{4}})
		c.within("nodes 1 and 3 have applied the removal", func() bool {
			return min(c.groups[1].Membership().Version, c.groups[3].Membership().Version) >= gone.Version && c.groups[4].Ready() != nil
		})
		c.within("nodes 1 and 3 have dropped node 4 as a peer", func() bool { return len(c.nodes[1].Peers()) == 2 && len(c.nodes[3].Peers()) == 2 })
		c.wipe(4)
		c.start(4)
		c.change(1, node.Change{Add: []node.Member{c.joining[4]}})
		c.ready()
		c.stop(1)
		c.stop(3)
		c.start(2)
		time.Sleep(5 * replaceAfter)
		if err := c.nodes[4].Err(); err != nil {
			t.Errorf("a voter with an intact log has stopped: %v", err)
		}
	})
}

// filed is a sum that keeps its state in a file.
type filed struct {
	sum
	path    string
	records map[string][]byte // by key, in hex
}

type filedState struct {
	Total, History uint64
	Records        map[string][]byte
}

func (f *filed) Open(dir string) (records []statemachine.Record, err error) {
	f.path = filepath.Join(dir, "sum")
	s := filedState{Records: map[string][]byte{}}
	if b, err := os.ReadFile(f.path); err == nil {
		if err := json.Unmarshal(b, &s); err != nil {
			return nil, err
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	f.total, f.history, f.records = s.Total, s.History, s.Records
	for text, value := range f.records {
		r := statemachine.Record{Value: value}
		if _, err := fmt.Sscanf(text, "%x", &r.Key); err != nil {
			return nil, err
		}
		records = append(records, r)
	}
	return records, nil
}

func (f *filed) Commit(changed []statemachine.Record) error {
	for _, r := range changed {
		key := fmt.Sprintf("%x", r.Key)
		if f.records[key] = bytes.Clone(r.Value); r.Value == nil {
			delete(f.records, key)
		}
	}
	b, err := json.Marshal(filedState{f.total, f.history, f.records})
	return errors.Join(err, os.WriteFile(f.path, b, 0o600))
}

func (f *filed) Restore(r io.Reader) error {
	clear(f.records)
	return f.sum.Restore(r)
}

func (f *filed) View() func([]byte) ([]byte, error) { return new(f.sum).Query }
func (f *filed) Close() error                       { return nil }

// startOnDisk starts a node whose first group has its state on disk.
func (c *testCluster) startOnDisk(id uint64) {
	c.t.Helper()
	g, err := c.open(id).StartGroup(1, &filed{})
	if err != nil {
		c.t.Fatal(err)
	}
	c.groups[id] = g
}

// newOnDiskCluster returns three ready nodes with on-disk states.
func newOnDiskCluster(t *testing.T) *testCluster {
	c := newTestCluster(t, 0, func(o *node.Options) {
		smallSegments(o)
		for id := range uint64(3) {
			o.Members = append(o.Members, node.Member{ID: id + 1, Address: network.Address()})
		}
	})
	for id := range uint64(3) {
		c.startOnDisk(id + 1)
	}
	c.ready()
	return c
}

// A node has an on-disk state, and its log is mounted late. It must not adopt the generation of a cluster that was recovered without it.
func TestStateWithoutALogKeepsItsGeneration(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newOnDiskCluster(t)
		c.add(3, 1)
		c.stopAllBut(0)
		log, away := filepath.Join(c.nodeOptions(3).Dir, "wal"), filepath.Join(t.TempDir(), "wal")
		if err := errors.Join(generation.Write(c.nodeOptions(1).Dir, generation.New("")), os.Rename(log, away)); err != nil {
			t.Fatal(err)
		}
		c.startOnDisk(1)
		c.startOnDisk(3)
		time.Sleep(replaceAfter)
		c.stop(3)
		if err := errors.Join(os.RemoveAll(log), os.Rename(away, log)); err != nil {
			t.Fatal(err)
		}
		c.startOnDisk(3)
		if got := c.nodes[3].Generation(); got != "" {
			t.Errorf("Generation = %s, want it unchanged", got)
		}
	})
}

// A member with an on-disk state rejoins. A retired state is preserved, at whichever step the WAL reset was interrupted.
func TestStateOnDiskAcrossAWALReset(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	retire := func(dir string, parts ...string) (err error) {
		for _, part := range parts {
			err = errors.Join(err, os.Rename(filepath.Join(dir, part), filepath.Join(dir, part+".ended")))
		}
		return err
	}
	for name, test := range map[string]struct {
		corrupt   func(c *testCluster, dir string) error
		isRetired bool
	}{
		"the tail is lost":               {func(c *testCluster, _ string) error { c.loseEndOfLog(3); return nil }, false},
		"a crash after retiring the log": {func(_ *testCluster, dir string) error { return retire(dir, "wal") }, true},
		"a crash before the new log":     {func(_ *testCluster, dir string) error { return retire(dir, "wal", "state") }, true},
	} {
		t.Run(name, virtually(func(t *testing.T) {
			c := newOnDiskCluster(t)
			c.registered()
			c.add(3, 6)
			if _, err := c.groups[3].Snapshot(background(t)); err != nil {
				t.Fatal(err)
			}
			c.fillSegments()
			c.agree()
			c.stop(3)
			dir := c.nodeOptions(3).Dir
			before, err := os.ReadFile(filepath.Join(dir, "state", "1", "sum"))
			if err = errors.Join(err, test.corrupt(c, dir)); err != nil {
				t.Fatal(err)
			}
			c.startOnDisk(3)
			c.ready()
			if kept, err := os.ReadFile(filepath.Join(dir, "state.ended", "1", "sum")); bytes.Equal(kept, before) != test.isRetired {
				t.Errorf("retired state = %q, %v; want it to equal the old state: %t", kept, err, test.isRetired)
			}
			c.stop(3)
			c.startOnDisk(3)
			c.requireVoter(3, 6)
		}))
	}
}

// The snapshots are on a disk of their own, and the log is gone.
func TestSnapshotsOnSeparateDiskAreRetired(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		c.add(3, 3)
		if _, err := c.groups[3].Snapshot(background(t)); err != nil {
			t.Fatal(err)
		}
		c.stop(3)
		dir, disk := c.nodeOptions(3).Dir, filepath.Join(t.TempDir(), "disk")
		snaps := filepath.Join(dir, "snap")
		if err := errors.Join(os.Rename(snaps, disk), os.Symlink(disk, snaps), os.RemoveAll(filepath.Join(dir, "wal"))); err != nil {
			t.Fatal(err)
		}
		c.start(3)
		c.ready()
		c.stop(3)
		c.start(3)
		c.requireVoter(3, 3)
	})
}

// The data directory is locked even if its log is missing.
func TestDirectoryWithoutALogIsLocked(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.grow(3)
		if _, err := c.groups[3].Snapshot(background(t)); err != nil {
			t.Fatal(err)
		}
		c.stopAllBut(0)
		o := c.nodeOptions(3)
		if err := os.RemoveAll(filepath.Join(o.Dir, "wal")); err != nil {
			t.Fatal(err)
		}
		c.start(3)
		o = c.nodeOptions(2)
		o.Dir = c.nodeOptions(3).Dir
		if n, err := open(o); err == nil {
			t.Errorf("node 2 opened the directory of running node 3 (close: %v)", n.Close())
		}
	})
}

// The initial member is removed, and reinstalled with options that list the others. They prevent it from bootstrapping a second cluster,
// even if they have rejoined with new disks.
func TestRejoinedMembersPreventSecondBootstrap(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for name, wiped := range map[string][]uint64{"first disks": nil, "new disks": {2, 3}} {
		t.Run(name, virtually(func(t *testing.T) {
			c := newTestCluster(t, 1, nil)
			c.ready()
			others := []node.Member{c.join(2), c.join(3)}
			c.change(1, node.Change{Add: others})
			for _, id := range wiped {
				c.registered()
				c.wipe(id)
				c.start(id)
				c.ready()
			}
			c.change(2, node.Change{Remove: []uint64{1}})
			c.within("the others reject node 1", func() bool {
				return c.groups[1].Ready() != nil && !slices.ContainsFunc(c.nodes[1].Peers(), func(p transport.PeerStats) bool { return p.Connected })
			})
			c.wipe(1)
			o := c.nodeOptions(1)
			o.Others = others
			g := startGroup(t, openNode(t, o))
			time.Sleep(waitMax)
			if _, err := g.Propose(background(t), number(1)); err == nil {
				t.Error("a second cluster has acknowledged a command")
			}
		}))
	}
}

// Adding an existing member is a no-op, even while its rejoin awaits operator approval.
func TestAddingMemberDoesNotApproveRejoin(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) { o.ReplaceAfter = -1 })
		c.ready()
		before := c.registered()
		c.wipe(3)
		c.start(3)
		c.awaitReadyError(3, "waiting for an operator")
		if now := c.change(1, node.Change{Add: c.options.Members}); now.Version != before.Version {
			t.Errorf("membership = %s, want it unchanged", &now)
		}
	})
}

// A joined node is a voter only in a second group. With an empty directory, it must not reuse its replica ID.
func TestVoterOfAHigherGroupGetsANewReplica(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		four := c.join(4)
		c.startOther(2, 1, 2, 3, 4)
		c.serves(2, 1, 2, 3)
		changeMembers(t, c.nodes[1].Group(2), node.Change{Add: []node.Member{four}})
		for id := range c.nodes {
			c.within("all nodes list the new voter", func() bool { return len(c.nodes[id].Group(2).Membership().Voters) == 4 })
		}
		c.stopAllBut(0) // so that no leader retains node 4's progress
		c.options.Others = []node.Member{four}
		if err := os.RemoveAll(c.nodeOptions(4).Dir); err != nil {
			t.Fatal(err)
		}
		for id := range uint64(4) {
			c.start(id + 1)
		}
		c.startOther(2, 4)
		c.serves(1, 1, 2, 3) // they admit node 4 before they load group 2, in which it votes
		c.startOther(2, 1, 2, 3)
		c.serves(2, 4)
		if m, _ := c.nodes[4].Group(2).Member(4); m.Incarnation != c.nodes[4].Incarnation() {
			t.Errorf("node 4 votes with an unregistered incarnation: %+v", m)
		}
	})
}

// The log of a second group's only voter has lost its tail. It must be kept, although the other nodes do not run that group.
func TestOnlyCopyOfGroupIsNotRetired(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, smallSegments)
		c.startOther(2, 1, 2, 3)
		c.serves(2, 1, 2, 3)
		changeMembers(t, c.nodes[3].Group(2), node.Change{Remove: []uint64{1, 2}})
		c.restart()
		c.ready()
		c.fillSegments()
		c.agree()
		c.stop(3)
		c.loseEndOfLog(3)
		c.start(3)
		time.Sleep(5 * replaceAfter)
		c.wantRetired(3)
		c.awaitReadyError(3, "until group 2 has a quorum")
		c.awaitReadyError(3, "start the node with an empty data directory")
		c.wipe(3)
		c.start(3)
		c.requireVoter(3, 0)
	})
}
