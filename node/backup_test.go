package node_test

import (
	"io"
	"path/filepath"
	"testing"
)

// The newest snapshot of an idle group is corrupt. The state is intact, so a backup takes a new snapshot.
func TestBackupReplacesCorruptSnapshot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		g := c.groups[1]
		if _, err := g.Propose(background(t), number(1)); err != nil {
			t.Fatal(err)
		}
		if _, err := g.Snapshot(background(t)); err != nil {
			t.Fatal(err)
		}
		files, err := filepath.Glob(filepath.Join(c.dir, "1", "snap", "*.snap"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			flipText(t, []string{file}, "chunks")
		}
		for range 2 {
			r, err := g.OpenSnapshot(background(t))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, r); err != nil {
				t.Error(err)
			}
			if err := r.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}
