package boltfile_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/proctest"
)

// The disk fails the writes of one window, and then recovers. Even if the error that vfs.WriteBack has consumed were dropped, bbolt's
// fsync would report it, because bbolt has its own descriptor.
func TestCommitFailsAfterWritebackHasConsumedADiskError(t *testing.T) {
	proctest.Long(t)
	dir, filler := mountThinDisk(t)
	db := openUnpaced(t, dir)
	file, err := os.Open(db.Path())
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	var consumed error
	boltfile.Pace(db, func() error {
		if consumed != nil {
			return nil
		}
		if err := os.WriteFile(filler, make([]byte, thinDiskBytes), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("filling the disk's storage = %v, want ENOSPC", err)
		}
		consumed = errors.Join(vfs.WriteBack(file), vfs.WriteBack(file)) // the second call waits for the writes of the first
		return os.Remove(filler)
	})

	if err := commitMebibytes(db, 8); err == nil || consumed == nil {
		t.Errorf("the commit = %v and the writeback = %v, want two errors", err, consumed)
	}
}

const thinDiskBytes = 32 << 20

// mountThinDisk mounts ext4 on a sparse image. Writes to new blocks fail while a file at the path filler uses up the image's storage.
func mountThinDisk(t *testing.T) (dir, filler string) {
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		t.Skip("not installed: mkfs.ext4")
	}

	storage, dir := t.TempDir(), t.TempDir()
	if err := syscall.Mount("thin", storage, "tmpfs", 0, "size=32m"); err != nil {
		t.Skip("requires root, to mount a file system:", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(storage, syscall.MNT_DETACH) })

	image := filepath.Join(storage, "image")
	for _, command := range [][]string{
		{"mkfs.ext4", "-q", "-b", "4096", "-O", "^has_journal", image, "64M"}, // a failed journal would fail every later call
		{"mount", "-o", "loop", image, dir},
	} {
		if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Skipf("requires root, to create a loop device: %s: %v: %s", command[0], err, out)
		}
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir, filepath.Join(storage, "filler")
}
