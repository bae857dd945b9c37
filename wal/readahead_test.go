package wal_test

import (
	"errors"
	"math"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// A reader fetches old entries in batches, while the log overwrites the next batch. The stale prefetched entries must not be returned.
func TestReadAhead(t *testing.T) {
	o := testOptions(crashfs.NewMem())
	o.Inline, o.SegmentBytes, o.CacheBytes = false, 256<<10, 1
	l := open(t, o)
	const last, size, part = 400, 100, 2000
	mustAppend(t, l, wal.Update{Group: 1, Entries: entries(1, 1, last, 1, size)})
	want, g := entries(1, 1, last, 1, size), l.Group(1)
	for lo := uint64(1); lo <= last; {
		got, err := g.Entries(lo, last+1, part)
		if err != nil || len(got) < 2 {
			t.Fatalf("from %d: %d entries, %v", lo, len(got), err)
		}
		for _, e := range got {
			if !proto.Equal(e, want[lo-1]) {
				t.Fatalf("entry %d is %v, want %v", lo, e, want[lo-1])
			}
			lo++
		}
		if lo > last/2 && want[last-1].GetTerm() == 1 {
			newer := entries(1, lo, last, 2, size)
			copy(want[lo-1:], newer)
			mustAppend(t, l, wal.Update{Group: 1, Entries: newer})
			if err := l.Compact(1, lo-1); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// flakyFS fails exactly one read.
type flakyFS struct {
	vfs.FS
	left *atomic.Int64 // the number of reads before the failure
}

type flakyFile struct {
	vfs.File
	left *atomic.Int64
}

func (h flakyFS) OpenFile(name string, flag int) (vfs.File, error) {
	f, err := h.FS.OpenFile(name, flag)
	return flakyFile{f, h.left}, err
}

func (h flakyFile) ReadAt(p []byte, off int64) (int, error) {
	if h.left.Add(-1) == -1 {
		return 0, crashfs.ErrIO
	}
	return h.File.ReadAt(p, off)
}

// A failed read-ahead is retried on demand, because the error may be transient. A closed log returns no prefetched entries.
func TestReadAheadAfterTransientError(t *testing.T) {
	left := new(atomic.Int64)
	left.Store(math.MaxInt64)
	o := testOptions(flakyFS{crashfs.NewMem(), left})
	o.Inline, o.SegmentBytes, o.CacheBytes = false, 256<<10, 1
	l := open(t, o)
	mustAppend(t, l, wal.Update{Group: 1, Entries: entries(1, 1, 400, 1, 100)})
	l = reopen(t, l, o)
	left.Store(1)
	g, next := l.Group(1), uint64(1)
	for range 3 {
		got, err := g.Entries(next, 401, 2000)
		if err != nil {
			t.Fatalf("from %d: %v", next, err)
		}
		next += uint64(len(got))
	}
	if left.Load() >= -1 {
		t.Error("the read error was not injected")
	}
	closeLog(t, l)
	if got, err := g.Entries(next, 401, 2000); !errors.Is(err, wal.ErrClosed) {
		t.Errorf("Entries after Close returned %d entries, %v; want ErrClosed", len(got), err)
	}
}
