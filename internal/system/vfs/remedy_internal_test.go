//go:build unix

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestRemedy(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "Ann's data")
	log := filepath.Join(dir, "wal")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Mkdir(log, 0o500)); err != nil {
		t.Fatal(err)
	}
	denied := &fs.PathError{Op: "open", Path: filepath.Join(log, "new"), Err: syscall.EACCES}
	if got := accessRemedy(denied.Path, dir, os.Geteuid()+1); !strings.Contains(got, "chown -R") {
		t.Errorf("remedy for another user = %q, want chown -R", got)
	}
	if got := Remedy(denied, filepath.Join(dir, "other")); got != "" {
		t.Errorf("remedy for a file outside the directory = %q, want none", got)
	}
	if got := Remedy(&fs.PathError{Path: log, Err: syscall.EROFS}, dir); !strings.Contains(got, "mount") {
		t.Errorf("remedy for a read-only file system = %q, want mount advice", got)
	}
	_, command, _ := strings.Cut(Remedy(denied, dir), "0500: ")
	if out, err := exec.Command("bash", "--posix", "-c", command).CombinedOutput(); command == "" || err != nil {
		t.Fatalf("%q: %v: %s", command, err, out)
	}
	if got := Remedy(denied, dir); got != "" {
		t.Errorf("remedy after running %q = %q, want none", command, got)
	}
}

// A recursive chmod or chown does not follow a link below the directory that it is given.
func TestRemedyForLinkedSubdirectory(t *testing.T) {
	dir, volume := t.TempDir(), t.TempDir()
	log := filepath.Join(dir, "wal")
	if err := errors.Join(os.Symlink(volume, log), os.Chmod(volume, 0o500)); err != nil {
		t.Fatal(err)
	}

	denied := &fs.PathError{Op: "open", Path: filepath.Join(log, "lock"), Err: syscall.EACCES}
	_, command, _ := strings.Cut(Remedy(denied, dir), "0500: ")
	if out, err := exec.Command("bash", "--posix", "-c", command).CombinedOutput(); command == "" || err != nil {
		t.Fatalf("%q: %v: %s", command, err, out)
	}
	if got := Remedy(denied, dir); got != "" {
		t.Errorf("remedy after running %q = %q, want none", command, got)
	}
}

func TestLockIsHeldAfterFileIsRemoved(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	first, err := OS{}.Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(name); err != nil {
		t.Fatal(err)
	}
	if _, err := (OS{}).Lock(name); !errors.Is(err, ErrLocked) {
		t.Errorf("second Lock = %v, want ErrLocked", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	second, err := OS{}.Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := second.Close(); err != nil {
		t.Error(err)
	}
}
