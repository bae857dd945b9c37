package wal_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/fsynctest"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/wal"
)

// These entries fill more segments than a log recycles.
const freedEntries, freedEntryBytes = 24, 1 << 20

// freeableOptions returns the options of a log whose segments can be freed in steps.
func freeableOptions(t *testing.T) wal.Options {
	fulltest.Only(t)
	dir, err := os.MkdirTemp("", "wal") // t.TempDir is in memory
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })

	o := testOptions(vfs.OS{})
	o.Dir, o.SegmentBytes, o.Inline = dir, 4<<20, false

	var system unix.Statfs_t
	space, _ := vfs.SpaceOf(o.Dir)
	if unix.Statfs(o.Dir, &system) != nil || system.Type != unix.EXT4_SUPER_MAGIC || space.Free < 2<<30 {
		t.Skip("requires ext4 with 2 GiB of free space")
	}
	return o
}

// openAndFill returns a log whose worker is idle. It must be called in a synctest bubble.
func openAndFill(t *testing.T, o wal.Options) *wal.Log {
	l := open(t, o)
	appendEach(t, l, 1, 1, freedEntries+1, 1, freedEntryBytes)
	synctest.Wait()
	return l
}

// compactAndCount compacts the log, and returns how many segments that has removed, and how many of those it has truncated.
func compactAndCount(t *testing.T, l *wal.Log, o wal.Options) (removed, truncated int) {
	// An O_PATH descriptor shows the size of a removed file, and does not count as a user of it.
	var observers []int
	for _, name := range segmentNames(t, o) {
		fd, err := unix.Open(filepath.Join(o.Dir, name), unix.O_PATH|unix.O_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(fd)
		observers = append(observers, fd)
	}

	if err := l.Compact(1, freedEntries); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()

	for _, fd := range observers {
		var file unix.Stat_t
		if err := unix.Fstat(fd, &file); err != nil {
			t.Fatal(err)
		}
		if file.Nlink == 0 {
			removed++
		}
		if file.Size < o.SegmentBytes {
			truncated++
		}
	}
	return removed, truncated
}

// A crash must not bring back a segment that was partly truncated.
func TestSegmentsAreTruncatedAfterTheirRemovalIsDurable(t *testing.T) {
	o := freeableOptions(t)
	fsynctest.Run(t, func() {
		synctest.Test(t, func(t *testing.T) {
			l := openAndFill(t, o)
			calls := fsynctest.Record(t, o.Dir, func() error {
				if removed, truncated := compactAndCount(t, l, o); removed < 2 || truncated != removed {
					t.Errorf("%d of %d removed segments were truncated, want all of several", truncated, removed)
				}
				return nil
			})
			calls.After("remove *.wal").Before("resize *.wal*").After("fsync .")
		})
	})
}

func TestSegmentsAreFreedAtOnceIfInlineOrShortOfSpace(t *testing.T) {
	for _, name := range []string{"Inline", "SaveSpace"} {
		t.Run(name, func(t *testing.T) {
			o := freeableOptions(t)
			o.Inline = name == "Inline"
			synctest.Test(t, func(t *testing.T) {
				l := openAndFill(t, o)
				private.Of(l).SaveSpace(name == "SaveSpace")
				synctest.Wait()

				if removed, truncated := compactAndCount(t, l, o); removed == 0 || truncated > 0 {
					t.Errorf("%d of %d removed segments were truncated, want none of several", truncated, removed)
				}
			})
		})
	}
}

// The tools that read a running node's log keep its segments open.
func TestSegmentsStayIntactForAReader(t *testing.T) {
	o := freeableOptions(t)
	synctest.Test(t, func(t *testing.T) {
		l := openAndFill(t, o)
		err := wal.View(wal.InspectOptions{FS: o.FS, Dir: o.Dir}, 1, func(g *wal.Group) error {
			if removed, truncated := compactAndCount(t, l, o); removed == 0 || truncated > 0 {
				t.Errorf("%d of %d removed segments were truncated, want none of several", truncated, removed)
			}
			expectEntries(t, g, entries(1, 1, freedEntries+1, 1, freedEntryBytes))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}
