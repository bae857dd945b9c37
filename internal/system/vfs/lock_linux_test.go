package vfs_test

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/connectraft/connect/internal/system/vfs"
)

// A child process holds a copy of every descriptor until it calls exec. Closing a lock during that time must still release it.
func TestCloseReleasesLockDespiteDuplicateDescriptor(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	lock, err := vfs.OS{}.Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	inherited, err := unix.Dup(int(lock.(interface{ Fd() uintptr }).Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(inherited)
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if lock, err = (vfs.OS{}).Lock(name); err != nil {
		t.Fatal(err)
	}
	if err := lock.Close(); err != nil {
		t.Error(err)
	}
}
