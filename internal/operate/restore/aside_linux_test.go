package restore_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/connectraft/connect/internal/operate/restore"
)

// A link in /dev/shm stands for a volume that is mounted in a container.
func TestOldDataDoesNotMoveIntoMemory(t *testing.T) {
	container, err := os.MkdirTemp("/dev/shm", "connect-")
	if err != nil {
		t.Skip("needs /dev/shm:", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(container) })

	var volume unix.Statfs_t
	dir := filepath.Join(container, "data")
	if err := errors.Join(os.Symlink(t.TempDir(), dir), unix.Statfs(dir, &volume)); err != nil {
		t.Fatal(err)
	}
	writeFiles(t, dir, "wal/1.wal")

	// If the test's own directory is temporary, the copy is as durable as the data.
	mustRefuse := volume.Type != unix.TMPFS_MAGIC && volume.Type != unix.OVERLAYFS_SUPER_MAGIC
	if _, err := restore.MoveAside(dir, ""); (err != nil) != mustRefuse {
		t.Errorf("MoveAside returned %v, want a refusal: %t", err, mustRefuse)
	}
	if mustRefuse {
		wantFiles(t, dir, "wal/1.wal")
	}
}
