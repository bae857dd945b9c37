package vfs_test

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/connectraft/connect/internal/vfs"
)

// A process that the program starts has a copy of every descriptor until it has loaded its own program. A lock that is
// given up meanwhile is free all the same.
func TestLockEndsWhileACopyOfItsDescriptorIsOpen(t *testing.T) {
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
