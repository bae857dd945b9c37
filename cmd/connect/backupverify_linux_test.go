package main_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/proctest"
)

// Monitoring verifies a directory while backup --follow writes to it. Reading a large full backup takes minutes, and concurrent
// changes must not cause a false alarm.
func TestVerifyWhileTheDirectoryChanges(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, dir string, last uint64) {
		content, err := backup.Checked(backup.Header{Cluster: "test", Taken: time.Now()}, last)
		if err = errors.Join(err, os.WriteFile(filepath.Join(dir, backup.CheckedName), content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for name, change := range map[string]func(t *testing.T, dir string){
		"an idle cluster gets a write": func(t *testing.T, dir string) {
			followedFile(t, dir, 3, map[uint64]uint64{3: 1})
			check(t, dir, 3)
		},
		"a full backup replaces the files": func(t *testing.T, dir string) {
			path := func(number uint64, isFull bool) string { return filepath.Join(dir, backup.FileName(number, isFull)) }
			if err := errors.Join(os.Rename(path(1, true), path(3, true)), os.Remove(path(2, false))); err != nil {
				t.Fatal(err)
			}
			check(t, dir, 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			full := followedFile(t, dir, 1, map[uint64]uint64{1: 10})
			followedFile(t, dir, 2, map[uint64]uint64{2: 1})
			check(t, dir, 2)
			content, err := os.ReadFile(full)
			if err = errors.Join(err, os.Rename(full, full+".aside"), syscall.Mkfifo(full, 0o600)); err != nil {
				t.Fatal(err)
			}
			var output bytes.Buffer
			verify := exec.Command(proctest.Self(t), "backup", "verify", dir, "--max-age", "1d")
			verify.Stdout, verify.Stderr = &output, &output
			if err := verify.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = verify.Process.Kill() })
			pipe, err := os.OpenFile(full, os.O_WRONLY, 0) // returns when the command has listed the files, and reads this one
			if err = errors.Join(err, os.Rename(full+".aside", full)); err != nil {
				t.Fatal(err)
			}
			change(t, dir)
			_, err = pipe.Write(content)
			if err = errors.Join(err, pipe.Close(), verify.Wait()); err != nil {
				t.Errorf("%v: %s", err, &output)
			}
		})
	}
}
