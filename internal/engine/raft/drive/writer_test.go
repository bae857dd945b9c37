package drive

import "testing"

// A failed node drops appends, so its log may still have a conflicting suffix below the commit index.
func TestFailedNodePersistsNoCommitIndex(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	d.Started.Store(true)
	d.Commit.Store(5)
	if updates := d.Node.CommitIndexUpdates(); len(updates) != 1 {
		t.Fatalf("healthy node: CommitIndexUpdates() = %v, want one update", updates)
	}
	d.Node.Failed.Store(true) // the groups fail a moment later
	if updates := d.Node.CommitIndexUpdates(); len(updates) != 0 {
		t.Errorf("failed node: CommitIndexUpdates() = %v, want none", updates)
	}
}
