package wal_test

import (
	"errors"
	"math"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/test/crashfs"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/wal"
)

// A reader takes old entries part after part, and meanwhile the log overwrites those that it is about to ask for: what was
// read ahead may not be handed out then.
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

// hiccupFS is a disk that refuses one read: the first one after so many others.
type hiccupFS struct {
	vfs.FS
	left *atomic.Int64 // reads before that one
}

type hiccupFile struct {
	vfs.File
	left *atomic.Int64
}

func (h hiccupFS) OpenFile(name string, flag int) (vfs.File, error) {
	f, err := h.FS.OpenFile(name, flag)
	return hiccupFile{f, h.left}, err
}

func (h hiccupFile) ReadAt(p []byte, off int64) (int, error) {
	if h.left.Add(-1) == -1 {
		return 0, crashfs.ErrIO
	}
	return h.File.ReadAt(p, off)
}

// What could not be read ahead is read when it is asked for: the disk may be well again. And nothing is read ahead from a
// log that is closed.
func TestReadAheadOfAHiccup(t *testing.T) {
	left := new(atomic.Int64)
	left.Store(math.MaxInt64)
	o := testOptions(hiccupFS{crashfs.NewMem(), left})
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
		t.Error("no read was refused")
	}
	closeLog(t, l)
	if got, err := g.Entries(next, 401, 2000); !errors.Is(err, wal.ErrClosed) {
		t.Errorf("the closed log has %d entries, %v", len(got), err)
	}
}
