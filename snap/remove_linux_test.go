package snap_test

import (
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/fsynctest"
	"github.com/connectraft/connect/internal/test/fulltest"
)

// A crash must not bring back a snapshot that was partly truncated.
func TestLargeSnapshotIsTruncatedAfterItsRemovalIsDurable(t *testing.T) {
	fulltest.Only(t)
	var system unix.Statfs_t
	probe := t.TempDir()
	space, _ := vfs.SpaceOf(probe)
	if unix.Statfs(probe, &system) != nil || system.Type != unix.EXT4_SUPER_MAGIC || space.Free < 2<<30 {
		t.Skip("requires ext4 with 2 GiB of free space")
	}

	fsynctest.Run(t, func() {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			s := open(t, dir)
			write(t, s, meta(1), content(1, 8<<20))

			calls := fsynctest.Record(t, dir, func() error {
				defer synctest.Wait() // until the file is freed
				return s.RemoveBefore(7, 2)
			})
			calls.After("remove *.snap").Before("resize *.snap*").WantSynced(".")
		})
	})
}
