package wal_test

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

// A synced append also acknowledges the preceding unsynced one. A power failure loses the unsynced superblocks of both, and the
// earlier append's sector reads as zeros. That must not be mistaken for a torn write.
func TestCorruptionBeforeSyncedAppend(t *testing.T) {
	for name, earlier := range map[string]wal.Update{
		"entries": {Group: 1, Entries: entries(1, 2, 2, 1, 20)},
		"term":    {Group: 1, State: &wal.State{Term: 2, Vote: 1}},
		"mark":    {Group: 1, Mark: &wal.Mark{Index: 9, Term: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1}}}},
	} {
		t.Run(name, func(t *testing.T) {
			fs := crashfs.NewMem()
			o := testOptions(fs)
			l := open(t, o)
			appendEach(t, l, 1, 1, 1, 1, 20)
			appendEach(t, l, 2, 1, 1, 1, 20)
			a, b := readFile(t, o, "superblock.a"), readFile(t, o, "superblock.b")
			appendUnsynced(t, l, earlier)
			appendEach(t, l, 2, 2, 2, 1, 20)
			crash(fs, l)
			writeFile(t, o, "superblock.a", a, 0)
			writeFile(t, o, "superblock.b", b, 0)
			file, later := findFrame(t, o, payload(2, 2, 1, 20))
			writeFile(t, o, file, make([]byte, 512), later-512)

			_, err := wal.Open(o)
			if d := expectDamage(t, err); d.Group != 1 {
				t.Errorf("corruption = %v, want it in group 1", d)
			}
			o.Repair = true
			l = open(t, o)
			expectEntries(t, l.Group(2), entries(2, 1, 2, 1, 20))
			if l.Group(1).Corruption() == nil {
				t.Error("group 1 is not fenced")
			}
		})
	}
}

// A synced append needs only one fsync after an unsynced commit index or compaction, or if it has no updates.
func TestOneSyncAfterUnsyncedWrites(t *testing.T) {
	l := open(t, testOptions(crashfs.NewMem()))
	appendEach(t, l, 1, 1, 2, 1, 20)
	oneSync := func(what string, updates ...wal.Update) {
		t.Helper()
		before := l.Stats().Syncs
		mustAppend(t, l, updates...)
		if n := l.Stats().Syncs - before; n != 1 {
			t.Errorf("%s: %d fsyncs, want 1", what, n)
		}
	}
	appendUnsynced(t, l, wal.Update{Group: 1, State: &wal.State{Term: 1, Vote: 1, Commit: 2}})
	oneSync("after a commit index", wal.Update{Group: 1, Entries: entries(1, 3, 3, 1, 20)})
	if err := l.Compact(1, 1); err != nil {
		t.Fatal(err)
	}
	oneSync("after a compaction", wal.Update{Group: 1, Entries: entries(1, 4, 4, 1, 20)})
	appendUnsynced(t, l, wal.Update{Group: 1, Entries: entries(1, 5, 5, 1, 20)})
	oneSync("without updates")
	oneSync("after an empty append", wal.Update{Group: 1, Entries: entries(1, 6, 6, 1, 20)})
}
