package wal_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/wal"
)

func TestSaveSpaceRemovesSpareSegments(t *testing.T) {
	inTime(t, false, func(t *testing.T, fs *crashfs.Mem, o wal.Options, l *wal.Log) {
		wantPrepared := func(when string, want int64) {
			t.Helper()
			time.Sleep(time.Minute) // virtual: an idle log prepares segments
			synctest.Wait()
			if s := l.Stats(); s.DiskBytes/o.SegmentBytes-int64(s.Segments) != want {
				t.Errorf("%s: %+v, want %d prepared segments", when, s, want)
			}
		}
		wantPrepared("initially", 3)
		before := fs.Used()
		private.Of(l).SaveSpace(true)
		wantPrepared("with SaveSpace", 1)
		if freed := before - fs.Used(); freed != 2*o.SegmentBytes {
			t.Errorf("%d bytes were freed, want two segments", freed)
		}
		appendEach(t, l, 1, 1, 100, 1, int(o.SegmentBytes/16))
		if err := l.Compact(1, 50); err != nil {
			t.Fatal(err)
		}
		wantPrepared("after a compaction", 1)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if g := open(t, o).Group(1); g.FirstIndex() != 51 || g.LastIndex() != 100 {
			t.Errorf("FirstIndex, LastIndex = %d, %d; want 51, 100", g.FirstIndex(), g.LastIndex())
		}
	})
}
