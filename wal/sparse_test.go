package wal_test

import (
	"testing"
	"unsafe"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

// TestSparseEntriesAreCopied reads small entries that lie between larger ones of another group. The larger ones must not stay in
// memory with the small ones, because maxBytes does not count them.
func TestSparseEntriesAreCopied(t *testing.T) {
	o := testOptions(crashfs.NewMem())
	o.SegmentBytes, o.CacheBytes = 16<<20, 1
	l := open(t, o)
	const count = 1000
	for i := uint64(1); i <= count; i++ {
		appendUnsynced(t, l, wal.Update{Group: 1, Entries: entries(1, i, i, 1, 8)},
			wal.Update{Group: 2, Entries: entries(2, i, i, 1, 3000)})
	}
	got, err := l.Group(1).Entries(1, count+1, 1<<20)
	if err != nil || len(got) != count {
		t.Fatalf("%d entries, %v", len(got), err)
	}
	address := func(e *raftpb.Entry) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(e.Data))) }
	if apart := address(got[count-1]) - address(got[0]); apart > 100*count {
		t.Errorf("%d entries of 8 bytes span %d bytes of memory, want at most 100 per entry", count, apart)
	}
	expectEntries(t, l.Group(1), entries(1, 1, count, 1, 8))
}
