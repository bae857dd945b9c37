package wal_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

// One segment is made in advance while the log is in use, and more when it is not.
func TestSegmentsAreMadeWhileNobodyAppends(t *testing.T) {
	inTime(t, false, func(t *testing.T, _ *crashfs.Mem, o wal.Options, l *wal.Log) {
		segment := o.SegmentBytes
		for i := uint64(1); i <= 100; i++ {
			time.Sleep(50 * time.Millisecond) // virtual time
			synctest.Wait()
			before := l.Stats()
			if want := segment * int64(before.Segments+1); before.DiskBytes != want {
				t.Fatalf("in use the log holds %d bytes, want %d", before.DiskBytes, want)
			}
			appendEach(t, l, 1, i, i, 1, 400)
		}
		time.Sleep(time.Second) // virtual time
		synctest.Wait()
		rest := l.Stats()
		if want := segment * int64(rest.Segments+3); rest.DiskBytes != want {
			t.Errorf("at rest the log holds %d bytes, want %d", rest.DiskBytes, want)
		}
		closeLog(t, l)
	})
}

// A new log waits for its first segment, so that takes as few syncs as it can: on a slow disk a node would be down for long.
func TestFirstSegmentTakesFewSyncs(t *testing.T) {
	fs, syncs := crashfs.NewMem(), 0
	fs.Inject(crashfs.Fault{Ops: crashfs.OpSyncData | crashfs.OpSync, Glob: "*01.wal*", Times: -1,
		Do: crashfs.Effect{Hook: func(crashfs.Op) { syncs++ }}})
	o := testOptions(fs)
	o.SegmentBytes = 16 << 20
	closeLog(t, open(t, o))
	if syncs == 0 || syncs > 3 {
		t.Errorf("the first segment takes %d syncs, want 1 to 3", syncs)
	}
}

// A segment that is being prepared takes long on a slow disk. A log that is closed does not wait for it.
func TestCloseWaitsForNoSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := crashfs.NewMem()
		fs.Inject(crashfs.Fault{Ops: crashfs.OpSyncData, Glob: "*02.wal*", Times: -1,
			Do: crashfs.Effect{Hook: func(crashfs.Op) { time.Sleep(time.Second) }}}) // virtual time
		o := testOptions(fs)
		o.Inline, o.SegmentBytes = false, 16<<20
		l := open(t, o)
		appendEach(t, l, 1, 1, 1, 1, 100)
		time.Sleep(1500 * time.Millisecond) // virtual time
		begun := time.Now()
		closeLog(t, l)
		if took := time.Since(begun); took > time.Second {
			t.Errorf("the log is closed after %v, want one step of the segment at most", took)
		}
		l = open(t, o)
		expectEntries(t, l.Group(1), entries(1, 1, 1, 1, 100))
		closeLog(t, l)
	})
}

// A sync that takes long is no rest.
func TestNoSegmentIsMadeBesideALongSync(t *testing.T) {
	inTime(t, false, func(t *testing.T, fs *crashfs.Mem, _ wal.Options, l *wal.Log) {
		made := int64(0)
		fs.Inject(crashfs.Fault{Ops: crashfs.OpSyncData, Glob: "*.wal", Do: crashfs.Effect{Hook: func(crashfs.Op) {
			before := l.Stats().DiskBytes
			time.Sleep(time.Second) // virtual time
			made = l.Stats().DiskBytes - before
		}}})
		appendEach(t, l, 1, 1, 1, 1, 100)
		if made != 0 {
			t.Errorf("%d bytes were prepared while an append was being synced", made)
		}
		closeLog(t, l)
	})
}

// That there is no room for one more than the next segment has no effect.
func TestNoRoomForOneMoreSegment(t *testing.T) {
	inTime(t, false, func(t *testing.T, fs *crashfs.Mem, o wal.Options, l *wal.Log) {
		segment := o.SegmentBytes
		fs.SetLimit(fs.Used() + segment/2)
		time.Sleep(time.Second) // virtual time
		synctest.Wait()
		if st := l.Stats(); st.Full || st.DiskBytes != 2*segment {
			t.Fatalf("full: %v, with %d bytes", st.Full, st.DiskBytes)
		}
		fs.SetLimit(fs.Used() + 100*segment)
		stalled := make(chan struct{})
		fs.Inject(crashfs.Fault{Ops: crashfs.OpPreallocate, Do: crashfs.Effect{Hook: func(crashfs.Op) { <-stalled }}})
		for i := uint64(1); l.Stats().Rotations == 0; i++ {
			appendEach(t, l, 1, i, i, 1, 400)
		}
		if l.Full() {
			t.Error("the log calls itself full for an attempt that is long past")
		}
		close(stalled)
		closeLog(t, l)
	})
}

// Zeros are written while a segment lasts long enough for its appends to gain by them.
func TestFastLogIsSparedTheZeros(t *testing.T) {
	inTime(t, false, func(t *testing.T, fs *crashfs.Mem, _ wal.Options, l *wal.Log) {
		var zeros atomic.Int64
		fs.Inject(crashfs.Fault{Ops: crashfs.OpWrite, Glob: "*.tmp", Times: -1,
			Do: crashfs.Effect{Hook: func(crashfs.Op) { zeros.Add(1) }}})
		last := uint64(0)
		// rotate fills a segment whose appends take so long each, and says whether the one that is
		// made then gets zeros.
		rotate := func(each time.Duration) bool {
			before := l.Stats().Rotations
			zeros.Store(0)
			for l.Stats().Rotations == before {
				time.Sleep(each) // virtual time
				last++
				appendEach(t, l, 1, last, last, 1, 400)
			}
			synctest.Wait()
			return zeros.Load() > 0
		}
		if !rotate(0) {
			t.Error("no zeros although the first segment may have lasted for years")
		}
		if rotate(0) {
			t.Error("zeros although a segment lasts no time")
		}
		if !rotate(50 * time.Millisecond) {
			t.Error("no zeros although the segment has lasted")
		}
		closeLog(t, l)
	})
}

// An append that no other one follows is confirmed all the same: the newest append of a log at rest that is
// damaged after a kill may have been acknowledged, and must not pass for a torn write.
func TestNewestAppendIsConfirmedAtRest(t *testing.T) {
	for _, synced := range []bool{true, false} {
		inTime(t, false, func(t *testing.T, fs *crashfs.Mem, o wal.Options, l *wal.Log) {
			appendEach(t, l, 1, 1, 4, 1, 100)
			newest := wal.Update{Group: 1, Entries: entries(1, 5, 5, 1, 100)}
			if err := l.Append([]wal.Update{newest}, synced); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * time.Second) // virtual time
			synctest.Wait()
			crash(fs, l)
			flip(t, o, payload(1, 5, 1, 100))
			_, err := wal.Open(o)
			if d := expectDamage(t, err); d.FirstIndex != 5 || d.LastIndex != 5 {
				t.Errorf("synced %v: damage is %+v", synced, *d)
			}
		})
	}
}

// TestAppendAfterCloseWaitsForFewSyncs closes a log before it has a next segment, and fills the present one after the next start.
// The append that needs the next segment must not wait for a sync of each of its steps.
func TestAppendAfterCloseWaitsForFewSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := crashfs.NewMem()
		fs.Inject(crashfs.Fault{Ops: crashfs.OpSyncData | crashfs.OpSync, Glob: "*02.wal*", Times: -1,
			Do: crashfs.Effect{Hook: func(crashfs.Op) { time.Sleep(time.Second) }}}) // virtual time
		o := testOptions(fs)
		o.Inline, o.SegmentBytes = false, 16<<20
		l := open(t, o)
		appendEach(t, l, 1, 1, 15, 1, 1<<20)
		time.Sleep(1500 * time.Millisecond) // virtual time
		l = reopen(t, l, o)
		begun := time.Now()
		appendEach(t, l, 1, 16, 17, 1, 1<<20)
		if took := time.Since(begun); took > 4*time.Second {
			t.Errorf("the appends take %v, want the time of a few syncs", took)
		}
		closeLog(t, l)
	})
}
