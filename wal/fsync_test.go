package wal_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

// afterPowerFailure returns the options for a copy of the log that has lost everything that was not fsynced.
func afterPowerFailure(fs *crashfs.Mem) wal.Options {
	images := slices.Collect(fs.CrashImages(crashfs.ImagePolicy{Classes: crashfs.ClassNone}))
	return testOptions(images[0].FS)
}

// Both methods write a superblock, which must not refer to frames that a power failure can lose.
func TestCloseAndSetMetadataFsyncEarlierAppends(t *testing.T) {
	for name, call := range map[string]func(*wal.Log) error{
		"Close":       (*wal.Log).Close,
		"SetMetadata": func(l *wal.Log) error { return l.SetMetadata([]byte("new")) },
	} {
		t.Run(name, func(t *testing.T) {
			fs := crashfs.NewMem()
			l := open(t, testOptions(fs))
			appendUnsynced(t, l, wal.Update{Group: 1, Entries: entries(1, 1, 3, 1, 100)})
			if err := call(l); err != nil {
				t.Fatal(err)
			}
			expectEntries(t, open(t, afterPowerFailure(fs)).Group(1), entries(1, 1, 3, 1, 100))
		})
	}
}

func TestSyncedAppendCoversThePreviousSegment(t *testing.T) {
	fs := crashfs.NewMem()
	l := open(t, testOptions(fs))
	last := uint64(0)
	for l.Stats().Rotations == 0 {
		last++
		appendUnsynced(t, l, wal.Update{Group: 1, Entries: entries(1, last, last, 1, 500)})
	}
	mustAppend(t, l)
	expectEntries(t, open(t, afterPowerFailure(fs)).Group(1), entries(1, 1, last, 1, 500))
}

func TestCompactionThatFreesASegmentIsDurable(t *testing.T) {
	fs := crashfs.NewMem()
	l := open(t, testOptions(fs))
	last := appendUntilRotation(t, l, 1, 1, 500)
	if err := l.Compact(1, last-1); err != nil {
		t.Fatal(err)
	}
	expectEntries(t, open(t, afterPowerFailure(fs)).Group(1), entries(1, last, last, 1, 500))
}

// Group 1 keeps the oldest segment alive, with more entries than one step moves. So Open moves some of them, and frees no segment.
func TestEntriesThatOpenMovesAreDurable(t *testing.T) {
	fs := crashfs.NewMem()
	o := testOptions(fs)
	l := open(t, o)
	mustAppend(t, l, wal.Update{Group: 1, Entries: entries(1, 1, 20, 1, 100)})
	appendEach(t, l, 2, 1, 100, 1, 500)
	if err := l.Compact(2, 100); err != nil {
		t.Fatal(err)
	}
	reopen(t, l, o)
	expectEntries(t, open(t, afterPowerFailure(fs)).Group(1), entries(1, 1, 20, 1, 100))
}

func TestNewLogHasADurableSuperblockBeforeItsFirstSegment(t *testing.T) {
	fs := crashfs.NewMem()
	var crashed wal.Options
	fs.Inject(crashfs.Fault{Ops: crashfs.OpRename, Do: crashfs.Effect{Hook: func(crashfs.Op) { crashed = afterPowerFailure(fs) }}})
	want := open(t, testOptions(fs)).Identity()

	crashed.Identity.Incarnation = 0 // a new log would get a random one
	if got := open(t, crashed).Identity(); got != want {
		t.Errorf("identity = %+v, want %+v", got, want)
	}
}

func TestRemovalOfTheBallastIsDurable(t *testing.T) {
	fs := crashfs.NewMem()
	o := testOptions(fs)
	hasBallast := func() bool {
		names, err := afterPowerFailure(fs).FS.List(o.Dir)
		if err != nil {
			t.Fatal(err)
		}
		return slices.Contains(names, "ballast")
	}
	l := open(t, o)
	if err := fs.SyncDir(o.Dir); err != nil || !hasBallast() {
		t.Fatalf("the log has no ballast file (error %v)", err)
	}

	o.ReserveBytes = -1
	reopen(t, l, o)
	if hasBallast() {
		t.Error("the ballast file is back after a power failure")
	}
}

// The first segments are filled with zeros. Those of a log that rotates quickly are only allocated.
func TestPreparedSegmentsKeepTheirSizeAfterAPowerFailure(t *testing.T) {
	inTime(t, false, func(t *testing.T, fs *crashfs.Mem, o wal.Options, l *wal.Log) {
		for index := uint64(1); l.Stats().Rotations < 3; index++ {
			appendEach(t, l, 1, index, index, 1, 400)
			synctest.Wait()
		}

		crashed := afterPowerFailure(fs)
		for _, name := range segmentNames(t, crashed) {
			if size := int64(len(readFile(t, crashed, name))); size != o.SegmentBytes {
				t.Errorf("%s has %d bytes, want %d", name, size, o.SegmentBytes)
			}
		}
		closeLog(t, l)
	})
}

// An append's fsync may have to wait for all unsynced zeros.
func TestNextSegmentIsFsyncedInSteps(t *testing.T) {
	fs, unsynced, most := crashfs.NewMem(), 0, 0
	count := func(op crashfs.Op) {
		if op.Kind == crashfs.OpWrite {
			unsynced += len(op.Data)
		} else {
			unsynced = 0
		}
		most = max(most, unsynced)
	}
	fs.Inject(crashfs.Fault{Ops: crashfs.OpWrite | crashfs.OpAnySync, Glob: "*02.wal.tmp", Times: -1, Do: crashfs.Effect{Hook: count}})

	o := testOptions(fs)
	o.SegmentBytes = 3 << 20
	open(t, o)
	if most == 0 || most > 1<<20 {
		t.Errorf("up to %d bytes were unsynced, want more than 0 and at most 1 MiB", most)
	}
}
