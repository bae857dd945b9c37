package node_test

import "testing"

// TestSnapshotOnDemand writes a snapshot although little was applied, and none when nothing was since.
func TestSnapshotOnDemand(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		for range 3 {
			applied := c.groups[1].Status().Applied
			index, err := c.groups[1].Snapshot(t.Context())
			if status := c.groups[1].Status(); err != nil || index < applied || status.SnapshotIndex != index {
				t.Fatalf("snapshot up to %d, %v, want at least %d; the newest one is %d", index, err, applied,
					status.SnapshotIndex)
			}
			c.add(1, 1)
		}
		files := len(c.snapshotFiles(1, firstGroup))
		if _, err := c.groups[1].Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		index, err := c.groups[1].Snapshot(t.Context())
		if again := len(c.snapshotFiles(1, firstGroup)); err != nil || again > files+1 || index != c.groups[1].Status().Applied {
			t.Errorf("%d files after %d, up to %d, %v", again, files, index, err)
		}
	})
}
