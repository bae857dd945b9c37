//go:build unix

package node_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

func (c *testCluster) delete(paths ...string) {
	c.t.Helper()
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			c.t.Fatal(err)
		}
	}
}

// The only voter's oldest segment is deleted at runtime. The node replaces it by a snapshot, so the next start loses nothing.
func TestOldSegmentDeletedWhileRunning(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, smallSegments)
		c.ready()
		c.add(1, 7)
		c.fillSegments()
		segments := c.nodes[1].LogStats().Segments
		c.delete(c.segments(1)[0])
		c.within("the log is truncated", func() bool { return c.nodes[1].LogStats().Segments < segments })
		if err := private.Of(c.nodes[1]).LogDeleted(); err != nil {
			t.Error(err)
		}
		c.restart()
		c.ready()
		if got := c.add(1, 1); got != 8 {
			t.Errorf("total = %d, want 8", got)
		}
	})
}

// The directory of the only voter is deleted. It stops acknowledging writes, and a backup saves its state.
func TestDirectoryDeletedWhileRunning(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		c.add(1, 7)
		n, g := c.nodes[1], c.groups[1]
		if _, err := g.Snapshot(background(t)); err != nil { // OpenSnapshot tries this snapshot first
			t.Fatal(err)
		}
		c.delete(c.nodeOptions(1).Dir)
		c.within("the node notices", func() bool { return private.Of(n).LogDeleted() != nil && n.DiskFull() })
		if _, err := g.Propose(background(t), number(1)); !errors.Is(err, node.ErrDiskFull) {
			t.Errorf("Propose = %v, want ErrDiskFull", err)
		}
		r, err := g.OpenSnapshot(background(t))
		if err != nil {
			t.Fatal(err)
		}
		if _, err = io.Copy(io.Discard, r); errors.Join(err, r.Close()) != nil {
			t.Error("the snapshot cannot be read:", err)
		}
	})
}

// A leader whose directory is moved away transfers leadership, and recovers when the directory is restored.
func TestDirectoryMovedAndRestored(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		id := c.leader()
		dir := c.nodeOptions(id).Dir
		if err := os.Rename(dir, dir+".moved"); err != nil {
			t.Fatal(err)
		}
		c.within("another member leads", func() bool { return private.Of(c.nodes[id]).LogDeleted() != nil && c.leader() != id })
		if err := os.Rename(dir+".moved", dir); err != nil {
			t.Fatal(err)
		}
		c.within("the node notices", func() bool { return private.Of(c.nodes[id]).LogDeleted() == nil && !c.nodes[id].DiskFull() })
	})
}

// The snapshots of an idle cluster are deleted, and then a follower needs one. The leader takes another.
func TestSnapshotsDeletedWhileRunning(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		leader, away := c.leader(), c.follower()
		last := c.groups[away].Status().LastIndex
		c.stop(away)
		for c.groups[leader].Status().FirstIndex <= last+1 {
			c.add(leader, 1)
			if _, err := c.groups[leader].Snapshot(background(t)); err != nil {
				t.Fatal(err)
			}
		}
		c.delete(c.snapshotFiles(leader, firstGroup)...)
		c.start(away)
		c.ready()
		c.agree()
	})
}

// The only voter's snapshot directory is deleted at runtime, after its log was compacted.
func TestSnapshotDirectoryDeletedWhileRunning(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		want := uint64(0)
		for c.groups[1].Status().FirstIndex <= 2 {
			want = c.add(1, 1)
			if _, err := c.groups[1].Snapshot(background(t)); err != nil {
				t.Fatal(err)
			}
		}
		c.delete(filepath.Join(c.nodeOptions(1).Dir, "snap"))
		c.within("another snapshot", func() bool { return len(c.snapshotFiles(1, firstGroup)) > 0 })
		c.restart()
		c.ready()
		if got := c.add(1, 0); got != want {
			t.Errorf("total = %d, want %d", got, want)
		}
	})
}

func TestUnwritableSnapshotDirectoryIsReported(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		dir := filepath.Join(c.nodeOptions(1).Dir, "snap")
		c.delete(dir)
		if err := os.WriteFile(dir, nil, 0o600); err != nil { // unlike permissions, this also blocks root
			t.Fatal(err)
		}
		if _, err := c.groups[1].Snapshot(background(t)); err == nil {
			t.Fatal("Snapshot succeeded without a directory, want an error")
		}
		c.within("the node names the directory", func() bool {
			err := private.Of(c.nodes[1]).SnapshotDirError()
			return err != nil && strings.Contains(err.Error(), dir)
		})
		c.delete(dir)
		c.within("the error is cleared", func() bool { return private.Of(c.nodes[1]).SnapshotDirError() == nil })
	})
}

func TestDirectoryOfAnotherNode(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 2, nil)
		c.stopAllBut(0)
		swapped, renamed := c.nodeOptions(1), c.nodeOptions(1)
		swapped.Dir, renamed.ClusterID = c.nodeOptions(2).Dir, "other"
		for want, o := range map[string]node.Options{"node 2 may need it": swapped, `set it back to "test"`: renamed} {
			if _, err := open(o); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("Open = %v, want %q", err, want)
			}
		}
	})
}

// The data directory is replaced by a copy, as after a move to another file system and back. The node's open files are deleted, so it must
// keep rejecting writes.
func TestDirectoryReplacedByCopyWhileRunning(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		n, o := c.nodes[1], c.nodeOptions(1)
		if err := os.Rename(o.Dir, o.Dir+".moved"); err != nil {
			t.Fatal(err)
		}
		c.within("the node notices", func() bool { return private.Of(n).LogDeleted() != nil })
		if err := os.CopyFS(o.Dir, os.DirFS(o.Dir+".moved")); err != nil {
			t.Fatal(err)
		}
		c.delete(o.Dir + ".moved")
		time.Sleep(time.Minute) // virtual time
		if _, err := c.groups[1].Propose(background(t), number(1)); !errors.Is(err, node.ErrDiskFull) || private.Of(n).LogDeleted() == nil {
			t.Errorf("Propose = %v, LogDeleted = %v; want ErrDiskFull and an error", err, private.Of(n).LogDeleted())
		}
	})
}
