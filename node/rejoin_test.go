package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// wipe stops a node and removes its data directory.
func (c *testCluster) wipe(id uint64) {
	c.t.Helper()
	c.stop(id)
	if err := os.RemoveAll(c.nodeOptions(id).Dir); err != nil {
		c.t.Fatal(err)
	}
}

// swapDisk exchanges the data directory of a node that is down with the one at path. Either may be missing.
func (c *testCluster) swapDisk(id uint64, path string) {
	c.t.Helper()
	dir := c.nodeOptions(id).Dir
	for _, move := range [][2]string{{dir, path + ".next"}, {path, dir}, {path + ".next", path}} {
		if err := os.Rename(move[0], move[1]); err != nil && !errors.Is(err, fs.ErrNotExist) {
			c.t.Fatal(err)
		}
	}
}

// wantRetired checks which retired directories (*.ended) a node's data directory contains.
func (c *testCluster) wantRetired(id uint64, want ...string) {
	c.t.Helper()
	if got, err := fs.Glob(os.DirFS(c.nodeOptions(id).Dir), "*.ended"); err != nil || !slices.Equal(got, want) {
		c.t.Errorf("node %d: retired directories = %v, %v; want %v", id, got, err, want)
	}
}

// awaitReadyError waits until Ready of the node's first group returns an error that contains text, and returns that error.
func (c *testCluster) awaitReadyError(id uint64, text string) (err error) {
	c.t.Helper()
	c.within(fmt.Sprintf("node %d reports %q", id, text), func() bool {
		err = c.groups[id].Ready()
		return err != nil && strings.Contains(err.Error(), text)
	})
	return err
}

// requireVoter verifies that a member votes in the first group. It stops other members until the quorum depends on this one, and then
// checks the total.
func (c *testCluster) requireVoter(id uint64, total uint64) {
	c.t.Helper()
	c.ready()
	c.within("the change is complete", func() bool {
		m := c.groups[id].Membership()
		return !m.Joint && len(m.NewDisks) == 0 && slices.Contains(ids(m.Voters), id)
	})
	for other := range c.nodes {
		if other != id && len(c.nodes) > len(c.groups[id].Membership().Voters)/2+1 {
			c.stop(other)
		}
	}
	c.within("a command is applied", func() bool { _, err := c.groups[id].Propose(background(c.t), number(0)); return err == nil })
	if got := c.add(id, 0); got != total {
		c.t.Errorf("total %d, want %d", got, total)
	}
}

func withGroups(o *node.Options) {
	o.Machines = func(uint64) (statemachine.Machine, error) { return &sum{}, nil }
}

// Two of five members lose their directories under load. They rejoin every group, after which two other members can fail.
func TestWipedMembersRejoinAllGroups(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 5, func(o *node.Options) { withGroups(o); o.SnapshotEntries = 200 })
		c.ready()
		c.registered()
		if err := c.nodes[1].CreateGroup(background(t), 2); err != nil {
			t.Fatal(err)
		}
		c.everywhere(2, true)
		c.addTo(1, 2, 7)
		l := c.startLoad(2)
		defer l.end()
		wiped := []uint64{c.leader(), c.leader()%5 + 1}
		for _, id := range wiped {
			c.wipe(id)
			c.start(id)
		}
		start := time.Now()
		c.ready()
		if took := time.Since(start); took < replaceAfter || took > 2*replaceAfter {
			t.Errorf("rejoin took %v, want slightly more than %v", took, replaceAfter)
		}
		c.everywhere(2, true)
		for id, n := range c.nodes {
			c.within("the rejoin of group 2 is complete", func() bool {
				m := n.Group(2).Membership()
				return n.Group(2).Ready() == nil && !m.Joint && len(m.NewDisks) == 0
			})
			wantMembers(t, n.Group(2).Membership(), []uint64{1, 2, 3, 4, 5}, nil)
			c.wantRetired(id)
		}
		least, most := l.end()
		for id := range c.nodes {
			if len(c.nodes) > 3 && !slices.Contains(wiped, id) {
				c.stop(id)
			}
		}
		c.within("both groups have a running leader", func() bool {
			n := c.nodes[wiped[0]]
			return c.nodes[n.Group(1).Leader()] != nil && c.nodes[n.Group(2).Leader()] != nil
		})
		if got, other := c.add(wiped[0], 0), c.addTo(wiped[0], 2, 0); got < least || got > most || other != 7 {
			t.Errorf("members %v: totals %d and %d, want %d to %d, and 7", wiped, got, other, least, most)
		}
	})
}

// Each initial member logs the bootstrap once. A node that restarts or has lost its directory does not log it.
func TestBootstrapIsLoggedOnce(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var log lockedBuffer
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.logTo = slog.NewTextHandler(&log, nil)
		expect := func(want int) {
			t.Helper()
			c.ready()
			if got := strings.Count(log.String(), "bootstrapped a new cluster"); got != want {
				t.Errorf("bootstrap was logged %d times, want %d", got, want)
			}
		}
		c.registered()
		c.stop(2)
		c.start(2)
		c.wipe(3)
		c.start(3)
		expect(0)
		for id := range uint64(3) {
			c.wipe(id + 1)
		}
		for id := range uint64(3) {
			c.start(id + 1)
		}
		expect(3)
	})
}

// Every member, including one that joined later, loses its directory twice, so no replica ID equals a configured member ID. Logs, events
// and status must still show only member IDs.
func TestReplicaIDsStayHiddenAfterAllMembersRejoin(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		var log lockedBuffer
		c := newTestCluster(t, 2, nil)
		c.logTo = slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})
		c.ready()
		c.change(1, node.Change{Add: []node.Member{c.join(3)}})
		c.add(1, 5)
		for _, id := range []uint64{1, 2, 3, 1, 2, 3} {
			c.registered()
			c.wipe(id)
			s := c.startWatched(id)
			c.ready()
			s.Close()
			for e := range s.C {
				fmt.Fprintf(&log, "%d %s\n", e.Peer, e.Detail)
			}
		}
		for _, id := range []uint64{2, 3} { // node 1 has seen the removal of the previous replicas
			c.stop(id)
			c.start(id)
		}
		c.ready()
		for id, g := range c.groups {
			if err := g.TransferLeadership(background(t), id); err != nil {
				t.Fatal(err)
			}
			c.within("the member leads", func() bool { return g.Leader() == id && g.Status().Leader == id })
			peers := c.nodes[id].Peers()
			m, ok := g.Member(id)
			if len(peers) != 2 || peers[1].ID > 3 || !peers[0].Connected || !ok || m.ID != id || len(g.Membership().Removed) > 0 {
				t.Errorf("node %d: peers = %+v, member = %+v, removed = %v", id, peers, m, g.Membership().Removed)
			}
		}
		c.change(1, node.Change{Remove: []uint64{2}})
		wantMembers(t, c.groups[1].Membership(), []uint64{1, 3}, nil)
		c.awaitReadyError(2, "removed")
		time.Sleep(20 * time.Second)
		if err := c.nodes[2].Err(); err != nil {
			t.Errorf("the node that was removed has stopped: %v", err)
		}
		c.stop(2)
		c.requireVoter(3, 5)
		text := regexp.MustCompile(`incarnation(=\d+| \w+, not \w+)|\S+\.(snap|wal)\b`).ReplaceAllString(log.String(), "")
		if long := regexp.MustCompile(`.*\b([0-9]{19}|[0-9a-f]{16})\b.*`).FindString(text); long != "" {
			t.Errorf("the output contains a replica ID: %s", long)
		}
	})
}

// A member whose log has lost its tail continues from its own snapshot. Without a readable log, the snapshots' owner is unknown, so they
// are retired.
func TestFilesKeptAfterWALReset(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for name, test := range map[string]struct {
		corrupt func(c *testCluster, log string) error
		retired []string
	}{
		"the tail is lost": {func(c *testCluster, _ string) error { c.loseEndOfLog(3); return nil }, []string{"wal.ended"}},
		"the log is gone":  {func(_ *testCluster, log string) error { return os.RemoveAll(log) }, []string{"snap.ended"}},
		"the log is unreadable": {func(c *testCluster, log string) (err error) {
			for _, file := range append(c.segments(3), filepath.Join(log, "superblock.a"), filepath.Join(log, "superblock.b")) {
				err = errors.Join(err, os.WriteFile(file, []byte("neither a header nor zeros"), 0o600))
			}
			return err
		}, []string{"snap.ended", "wal.ended"}},
		"the log is on a disk of its own": {func(c *testCluster, log string) error {
			c.loseEndOfLog(3)
			disk := filepath.Join(c.t.TempDir(), "disk")
			return errors.Join(os.Rename(log, disk), os.Symlink(disk, log))
		}, nil},
	} {
		t.Run(name, virtually(func(t *testing.T) {
			c := newTestCluster(t, 3, smallSegments)
			c.ready()
			c.registered()
			c.add(3, 3)
			if _, err := c.groups[3].Snapshot(background(t)); err != nil {
				t.Fatal(err)
			}
			c.fillSegments()
			c.agree()
			c.stop(3)
			c.stop(2)
			dir := c.nodeOptions(3).Dir
			if err := test.corrupt(c, filepath.Join(dir, "wal")); err != nil {
				t.Fatal(err)
			}
			s := c.startWatched(3)
			time.Sleep(3 * replaceAfter)
			if err := c.awaitReadyError(3, "no other leader is reported by nodes 1 2"); !errors.Is(err, node.ErrRejoining) {
				t.Errorf("%v is not ErrRejoining", err)
			}
			c.wantRetired(3) // there is no quorum yet
			c.start(2)
			c.ready()
			c.wantRetired(3, test.retired...)
			s.Close()
			fetched := false
			for e := range s.C {
				fetched = fetched || e.Kind == node.SnapshotReceived
			}
			if want := slices.Contains(test.retired, "snap.ended"); fetched != want {
				t.Errorf("a snapshot was fetched: %t, want %t", fetched, want)
			}
			c.stop(3)
			c.start(3)
			c.requireVoter(3, 3)
		}))
	}
}

// A member whose log has lost its tail does not wait for a group that was removed in the meantime.
func TestRemovedGroupDoesNotDelayWALReset(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) { smallSegments(o); withGroups(o) })
		c.ready()
		if err := c.nodes[1].CreateGroup(background(t), 2); err != nil {
			t.Fatal(err)
		}
		c.everywhere(2, true)
		c.fillSegments()
		c.agree()
		c.stop(3)
		c.loseEndOfLog(3)
		c.within("the group is removed", func() bool { return c.nodes[1].RemoveGroup(background(t), 2) == nil })
		c.start(3)
		c.requireVoter(3, 0)
	})
}

// A node starts without its disk, which is mounted later.
func TestOldDiskIsRemounted(t *testing.T) {
	t.Parallel()
	for _, moment := range []string{"before the rejoin", "during the rejoin", "after the rejoin"} {
		t.Run(moment, virtually(func(t *testing.T) {
			c := newTestCluster(t, 3, nil)
			c.ready()
			c.add(1, 4)
			before := c.registered()
			disk := filepath.Join(t.TempDir(), "disk")
			c.stop(3)
			c.swapDisk(3, disk)
			c.start(3)
			c.awaitReadyError(3, "waiting until the member's previous replica")
			switch moment {
			case "during the rejoin":
				c.within("the new replica is a learner", func() bool { return slices.Equal(c.groups[1].Membership().NewDisks, []uint64{3}) })
				wantMembers(t, c.groups[1].Membership(), []uint64{1, 2, 3}, nil)
			case "after the rejoin":
				c.ready()
			}
			c.stop(3)
			c.swapDisk(3, disk)
			c.start(3)
			if moment == "after the rejoin" {
				c.within("the old replica stops", func() bool { return c.nodes[3].Err() != nil })
				c.stop(3)
				c.start(3)
			}
			c.requireVoter(3, 4)
			now, _ := c.groups[3].Member(3)
			if isOld := now.Incarnation == before.Voters[2].Incarnation; isOld == (moment == "after the rejoin") {
				t.Errorf("the old replica is the voter: %t", isOld)
			}
		}))
	}
}

// The first election happens while a node's disk is unmounted. The cluster must not register the empty directory as that member.
func TestDiskIsUnmountedDuringFirstElection(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, withoutElections(600, 3))
		for _, g := range c.groups {
			c.within("the group has started", func() bool { return errors.Is(g.Ready(), node.ErrNoLeader) })
		}
		disk := filepath.Join(t.TempDir(), "disk")
		c.stop(3)
		c.swapDisk(3, disk)
		node.Campaign(c.groups[1])
		c.add(c.leader(), 4)
		c.start(3)
		c.awaitReadyError(3, "the data directory is empty")
		c.stop(3)
		c.swapDisk(3, disk)
		c.start(3)
		if m := c.registered().Voters[2]; m.Incarnation != c.nodes[3].Incarnation() {
			t.Errorf("member 3: registered incarnation = %x, want %x", m.Incarnation, c.nodes[3].Incarnation())
		}
		c.requireVoter(3, 4)
	})
}

// An old disk is remounted after a new replica has replaced it in group 2, for which it has no data. No leader of group 2 ever contacts
// it. It is still a voter of group 1, so it keeps its log and rejoins group 2.
func TestOldDiskRejoinsGroupWithoutData(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		disk := filepath.Join(t.TempDir(), "disk")
		c.stop(3)
		c.swapDisk(3, disk)
		c.open(3)
		c.startOther(2, 1, 2, 3)
		c.serves(2, 1, 2, 3)
		c.stop(3)
		c.swapDisk(3, disk)
		c.start(3)
		c.startOther(2, 3)
		c.within("the old replica is a voter in group 2", func() bool {
			m := c.nodes[1].Group(2).Membership()
			self, _ := m.Member(3)
			return !m.Joint && self.Incarnation == c.nodes[3].Incarnation()
		})
		c.serves(2, 3)
		c.requireVoter(3, 0)
	})
}

// A new replica that is lost while it is still a learner is removed from the membership.
func TestReplicaIsLostDuringRejoin(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		for range 3 {
			version := c.groups[1].Membership().Version
			c.wipe(3)
			c.start(3)
			c.within("the new replica is a learner", func() bool { return c.groups[1].Membership().Version > version && !c.groups[1].Membership().Joint })
		}
		c.requireVoter(3, 0)
		c.within("one replica of each member is left", func() bool { return node.Replicas(c.groups[3]) == 3 })
	})
}

// A learner rejoins as a learner.
func TestRejoinKeepsMemberRole(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.change(1, node.Change{Learn: []node.Member{c.join(4)}})
		c.registered()
		c.wipe(4)
		c.start(4)
		c.ready()
		wantMembers(t, c.groups[4].Membership(), []uint64{1, 2, 3}, []uint64{4})
		c.change(1, node.Change{Promote: []uint64{4}})
		c.requireVoter(4, 0)
	})
}

func TestOperatorApprovesRejoin(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) {
			o.ReplaceAfter = -1
			o.Tick = 250 * time.Millisecond // each tick of the long wait costs CPU time
		})
		c.ready()
		c.add(1, 2)
		before := c.registered()
		c.wipe(3)
		c.start(3)
		c.awaitReadyError(3, "waiting for an operator")
		time.Sleep(10 * time.Minute)
		if now := c.groups[1].Membership(); now.Version != before.Version {
			t.Errorf("the membership changed without approval: %s", &now)
		}
		for range 2 { // it can be repeated
			m := c.change(1, node.Change{Add: []node.Member{c.options.Members[2]}, Remove: []uint64{3}})
			wantMembers(t, m, []uint64{1, 2, 3}, nil)
		}
		c.requireVoter(3, 2)
	})
}

// A second machine has a member's ID, a different address and only a retired log. It must not replace the member, whether that is running
// or down.
func TestDuplicateNodeDoesNotReplaceMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		before := c.registered()
		if err := c.groups[1].TransferLeadership(background(t), 1); err != nil {
			t.Fatal(err)
		}
		o := c.nodeOptions(3)
		o.Dir, o.Members = t.TempDir(), slices.Clone(o.Members)
		o.Members[2].Address = network.Address()
		if err := os.Mkdir(filepath.Join(o.Dir, "wal.ended"), 0o700); err != nil {
			t.Fatal(err)
		}
		g := startGroup(t, openNode(t, o))
		const want = "the log is kept until the other members dial this node"
		for range 2 {
			time.Sleep(5 * replaceAfter)
			if err := g.Ready(); !strings.Contains(fmt.Sprint(err), want) || errors.Is(err, node.ErrRefused) {
				t.Errorf("second machine: Ready = %v, want %q", err, want)
			}
			if c.nodes[3] != nil {
				c.stop(3)
			}
		}
		if now := c.groups[1].Membership(); now.Version != before.Version {
			t.Errorf("membership = %s, want it unchanged", &now)
		}
	})
}

// A node is configured with a cluster that it is not a member of. It bootstraps its own cluster once its options are corrected.
func TestUnusedReplicaDoesNotPreventBootstrap(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		o := c.nodeOptions(2)
		o.Members = append(slices.Clone(o.Members), node.Member{ID: 2, Address: network.Address()})
		n := openNode(t, o)
		g := startGroup(t, n)
		eventually(t, "the node waits to be added", func() bool { return strings.Contains(fmt.Sprint(g.Ready()), "does not have node") })
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		o.Members = o.Members[1:]
		g = startGroup(t, openNode(t, o))
		eventually(t, "it serves alone", func() bool { return g.Ready() == nil })
	})
}

// Regardless of the delay between their starts, no initial member is mistaken for one that has lost its directory.
func TestInitialMembersAllStartAsVoters(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, apart := range []time.Duration{0, tick, 7 * tick, time.Second, 10 * time.Second} {
		t.Run(apart.String(), virtually(func(t *testing.T) {
			c := newTestCluster(t, 0, func(o *node.Options) {
				for id := range uint64(5) {
					o.Members = append(o.Members, node.Member{ID: id + 1, Address: network.Address()})
				}
				o.ReplaceAfter = -1
			})
			for id := range uint64(5) {
				c.start(id + 1)
				time.Sleep(apart)
			}
			c.ready()
		}))
	}
}

// lockedBuffer is a buffer for the logs of several nodes.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
