package wal_test

import (
	"testing"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

// On a full disk, a restart after a crash uses up the prepared segment. A few uncompacted entries must not leave the log full.
func TestCrashOnFullDiskLeavesSpaceForCommands(t *testing.T) {
	fs := crashfs.NewMem()
	o := testOptions(fs)
	o.Inline, o.SegmentBytes = true, 64<<10
	l := open(t, o)
	appendEach(t, l, 1, 1, 3, 1, 10)
	fs.SetLimit(fs.Used() + o.SegmentBytes/2)
	for term := uint64(2); term <= 6; term++ {
		fs.Kill()
		l = open(t, o)
		mustAppend(t, l, wal.Update{Group: 1, State: &wal.State{Term: term}})
		if l.Full() {
			t.Fatalf("term %d: the log is full, with 3 entries in %d segments", term, l.Stats().Segments)
		}
		expectEntries(t, l.Group(1), entries(1, 1, 3, 1, 10))
	}
}
