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

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// A backup must not replace a pipe or a device such as /dev/null, although root has permission to.
func TestBackupDoesNotReplaceADevice(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	content := smallBackup(t)
	f.set(func() { f.backup = func(_ uint64, w io.Writer) { _, _ = w.Write(content) } })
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
		t.Errorf("stderr = %q, Lstat = %v, %v; want an error and an unchanged pipe", r.stderr, info, err)
	}
}

// A restore is killed while it reads the backup, which may take minutes. The node must not then bootstrap an empty cluster.
func TestIncompleteRestorePreventsNodeStart(t *testing.T) {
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
		t.Errorf("generation.Read = %v before the kill and %v after it, want ErrRestoring", before, err)
	}
	content := filepath.Join(dir, "all.backup")
	restorable(t, content)
	expect(t, 0, "restore", content, "--config", config, "--id", "1", "--data", data)
}

// A symbolic link such as /dev/stdout is preserved, and the backup is written to its target.
func TestBackupFollowsALink(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	content := smallBackup(t)
	f.set(func() { f.backup = func(_ uint64, w io.Writer) { _, _ = w.Write(content) } })
	file, link := filepath.Join(t.TempDir(), "file"), filepath.Join(t.TempDir(), "link")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(file, link); err != nil {
		t.Fatal(err)
	}
	expect(t, 0, "backup", "--output", link, "--admin", f.address(1))
	if to, err := os.Readlink(link); to != file || err != nil {
		t.Errorf("Readlink = %q, %v; want the original target", to, err)
	}
	if b, err := os.ReadFile(file); string(b) != string(content) || err != nil {
		t.Errorf("ReadFile(link target) = %d bytes, %v; want the backup", len(b), err)
	}
}

// TestBackupToFullDisk simulates a full disk with a file size limit. The command must not retry on other members, because each of
// them would take a useless snapshot.
func TestBackupToFullDisk(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	f := newFake(t, 3, 1)
	content, requests := smallBackup(t), 0
	f.set(func() {
		f.backup = func(_ uint64, w io.Writer) {
			requests++
			_, _ = w.Write(content)
		}
	})
	dir := t.TempDir()
	output, err := exec.Command("bash", "-c", `ulimit -f 0 && exec "$0" "$@"`, proctest.Self(t), "backup", "--output",
		filepath.Join(dir, "all.backup"), "--admin", f.address(1)).CombinedOutput()
	left, _ := os.ReadDir(dir)
	if code := proctest.ExitCode(err); code != 1 || !strings.Contains(string(output), "file too large") ||
		strings.Contains(string(output), ".part") || len(left) > 0 {
		t.Errorf("exit code %d, with %v in the directory: %s", code, left, output)
	}
	f.set(func() {
		if requests != 1 {
			t.Errorf("got %d backup requests, want 1", requests)
		}
	})
}
