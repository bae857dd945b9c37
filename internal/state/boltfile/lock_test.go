//go:build unix

package boltfile_test

import (
	"path/filepath"
	"syscall"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
)

// copyDescriptorOf duplicates the descriptor of an open file until the test ends, as a fork does until the child calls exec.
func copyDescriptorOf(t *testing.T, path string) {
	t.Helper()
	var want, got syscall.Stat_t
	if err := syscall.Stat(path, &want); err != nil {
		t.Fatal(err)
	}

	for fd := range 1024 {
		if syscall.Fstat(fd, &got) != nil || got.Dev != want.Dev || got.Ino != want.Ino {
			continue
		}
		copied, err := syscall.Dup(fd)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Close(copied) })
		return
	}
	t.Fatalf("%s is not open", path)
}

func TestViewUnlocksDespiteACopyOfItsDescriptor(t *testing.T) {
	dir := t.TempDir()
	openAndClose := func() {
		t.Helper()
		db, err := boltfile.Open(dir, boltfile.MapsFile, nil)
		if err == nil {
			err = boltfile.Close(db)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	openAndClose()

	path := filepath.Join(dir, boltfile.MapsFile)
	err := boltfile.View(path, func(*bbolt.Tx) error {
		copyDescriptorOf(t, path)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	openAndClose()
}
