package node_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/node"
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
		await(t, s, node.LogReset)
		c.ready()
		if got := c.agree(); got != 21 {
			t.Errorf("total %d, want 21", got)
		}
		g, err := c.nodes[id].StartGroup(2, &sum{})
		if err != nil {
			t.Fatal(err)
		}
		c.within("the other group is whole too", func() bool { return g.Ready() == nil })
	})
}
