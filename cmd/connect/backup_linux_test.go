package main_test

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/test/proctest"
)

// A backup must not take the place of a device or a pipe, such as /dev/null, which root may rename.
func TestBackupLeavesADeviceAlone(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	whole := smallBackup(t)
	f.set(func() { f.backup = func(_ uint64, w io.Writer) { _, _ = w.Write(whole) } })
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	both, err := os.OpenFile(pipe, os.O_RDWR, 0) // opening one side alone blocks until the other one is opened
	if err != nil {
		t.Fatal(err)
	}
	defer both.Close()
	r := expect(t, 1, "backup", "--output", pipe, "--admin", f.address(1))
	if info, err := os.Lstat(pipe); err != nil || info.Mode()&os.ModeNamedPipe == 0 || !strings.Contains(r.stderr, "refusing to overwrite") {
		t.Errorf("it says %q, and the pipe is %v, %v", r.stderr, info, err)
	}
}

// A restore is killed while it still reads the backup, which may take minutes. The node must not begin an empty cluster then.
func TestNoNodeStartsWhileARestoreReads(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pipe, data, config := filepath.Join(dir, "pipe"), filepath.Join(dir, "data"), filepath.Join(dir, "cluster.toml")
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	restore := exec.Command(proctest.Self(t), "restore", pipe, "--config", config, "--id", "1", "--data", data)
	restore.Env = append(os.Environ(), "TMPDIR="+dir) // for its copy of the pipe
	if err := restore.Start(); err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(pipe, os.O_WRONLY, 0) // returns when the restore reads
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	_, before := generation.Read(data)
	_ = restore.Process.Kill()
	_ = restore.Wait()
	if _, err := generation.Read(data); !errors.Is(before, generation.ErrRestoring) || !errors.Is(err, generation.ErrRestoring) {
		t.Errorf("a node may start on the directory: %v, then %v", before, err)
	}
	whole := filepath.Join(dir, "all.backup")
	restorable(t, whole)
	expect(t, 0, "restore", whole, "--config", config, "--id", "1", "--data", data)
}

// A link, such as /dev/stdout, goes on to lead where it did: the backup is there.
func TestBackupFollowsALink(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	whole := smallBackup(t)
	f.set(func() { f.backup = func(_ uint64, w io.Writer) { _, _ = w.Write(whole) } })
	file, link := filepath.Join(t.TempDir(), "file"), filepath.Join(t.TempDir(), "link")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(file, link); err != nil {
		t.Fatal(err)
	}
	expect(t, 0, "backup", "--output", link, "--admin", f.address(1))
	if to, err := os.Readlink(link); to != file || err != nil {
		t.Errorf("the link leads to %q, %v", to, err)
	}
	if b, err := os.ReadFile(file); string(b) != string(whole) || err != nil {
		t.Errorf("the file has %d bytes, %v", len(b), err)
	}
}

// TestBackupWithoutRoom limits the size of files, as a full disk does. No other member can help then, and each would write a
// snapshot for nothing.
func TestBackupWithoutRoom(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	whole, asked := smallBackup(t), 0
	f.set(func() {
		f.backup = func(_ uint64, w io.Writer) {
			asked++
			_, _ = w.Write(whole)
		}
	})
	dir := t.TempDir()
	said, err := exec.Command("sh", "-c", `ulimit -f 0 && exec "$0" "$@"`, proctest.Self(t), "backup", "--output",
		filepath.Join(dir, "all.backup"), "--admin", f.address(1)).CombinedOutput()
	left, _ := os.ReadDir(dir)
	if code := proctest.ExitCode(err); code != 1 || !strings.Contains(string(said), "file too large") ||
		strings.Contains(string(said), ".part") || len(left) > 0 {
		t.Errorf("exit code %d, with %v in the directory: %s", code, left, said)
	}
	f.set(func() {
		if asked != 1 {
			t.Errorf("%d members were asked, want 1", asked)
		}
	})
}
