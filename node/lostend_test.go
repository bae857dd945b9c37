package node_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/replica"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/wal"
)

// A node starts on an older copy of its directory, which looks like a log that has lost its newest sectors
// without a trace. The leader shows that entries are missing: the node stops, and the next start fetches them.
func TestOlderCopyIsMended(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		second := map[uint64]*node.Group{}
		for id, n := range c.nodes {
			g, err := n.StartGroup(2, &sum{})
			if err != nil {
				t.Fatal(err)
			}
			second[id] = g
		}
		for id, g := range second {
			c.within(fmt.Sprintf("the other group serves on node %d", id), func() bool { return g.Ready() == nil })
		}
		id := c.follower()
		c.add(c.leader(), 1)
		c.agree()
		c.stop(id)
		dir := c.nodeOptions(id).Dir
		old := filepath.Join(t.TempDir(), "old")
		if err := os.CopyFS(old, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		c.start(id)
		c.ready()
		for range 20 {
			c.add(c.leader(), 1)
		}
		c.agree()
		c.stop(id)
		if err := errors.Join(os.RemoveAll(dir), os.Rename(old, dir)); err != nil {
			t.Fatal(err)
		}

		c.start(id)
		c.within("the node stops", func() bool { return c.nodes[id].Err() != nil })
		if err := c.nodes[id].Err(); !errors.Is(err, replica.ErrLogLost) {
			t.Errorf("the node has stopped with %v, want ErrLogLost", err)
		}
		c.stop(id)
		s := c.startWatched(id)
		defer s.Close()
		await(t, s, node.GroupFenced)
		c.ready()
		if got := c.agree(); got != 21 {
			t.Errorf("total %d, want 21", got)
		}
		g, err := c.nodes[id].StartGroup(2, &sum{})
		if err != nil {
			t.Fatal(err)
		}
		c.within("the other group is whole too", func() bool { return g.Ready() == nil })
		c.within("its fence is lifted", func() bool { return !c.nodes[id].LogStats().Groups[1].Fenced })
	})
}

// A node whose log cannot be used any more names the command that replaces it.
func TestUnusableLogNamesTheCommand(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(o *node.Options) {
			o.SnapshotEntries = 5
			for i := range o.Members {
				o.Members[i].Admin = fmt.Sprintf("127.0.0.1:%d", 7201+i)
			}
		})
		c.ready()
		c.within("there is a snapshot", func() bool {
			c.add(c.leader(), 1)
			return c.groups[2].Status().SnapshotIndex > 0
		})
		c.stop(2)
		const want = "connect member replace 2=127.0.0.1:7202 --admin 127.0.0.1:7201,127.0.0.1:7203"
		for _, file := range c.segments(2) {
			if err := os.WriteFile(file, []byte("neither a header nor zeros"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		dir := filepath.Join(c.nodeOptions(2).Dir, "wal")
		for _, name := range []string{"superblock.a", "superblock.b"} {
			if err := os.Remove(filepath.Join(dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := open(c.nodeOptions(2)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("opened with %v, want %q", err, want)
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		o := c.nodeOptions(2)
		_, err := open(o)
		if !errors.Is(err, wal.ErrMissing) || !strings.Contains(err.Error(), want) {
			t.Errorf("opened without a log: %v, want %q", err, want)
		}
		// The first members were replaced: all others in the file have joined.
		o = c.nodeOptions(2)
		o.Members, o.Others = o.Members[1:2], []node.Member{o.Members[0], o.Members[2]}
		if _, err := open(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("opened as the last one of the first members: %v, want %q", err, want)
		}
	})
}
