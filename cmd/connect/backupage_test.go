package main_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

func TestOldBackupsReportTheirAge(t *testing.T) {
	t.Parallel()
	dir, config := t.TempDir(), filepath.Join(t.TempDir(), "cluster.toml")
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	file := followedFile(t, dir, 1, map[uint64]uint64{1: 10})
	for path, want := range map[string]string{file: "days old, although the file is dated", dir: "--follow has not kept this directory"} {
		for _, command := range [][]string{{"backup", "verify", path}, {"restore", path, "--config", config, "--data", t.TempDir()}} {
			if printed := expect(t, 0, command...).stdout; !strings.Contains(printed, want) {
				t.Errorf("%v: want %q in:\n%s", command, want, printed)
			}
		}
		if printed := expect(t, 1, "backup", "verify", path, "--max-age", "2d").stderr; !strings.Contains(printed, "TOO OLD") {
			t.Errorf("with --max-age: stderr = %s, want TOO OLD", printed)
		}
	}
	restorable(t, file)
	if printed := expect(t, 0, "backup", "verify", file, "--max-age", "2d").stdout; strings.Contains(printed, " old") {
		t.Errorf("a new backup is reported as old: %s", printed)
	}
	expect(t, 2, "restore", file, "--config", config, "--data", t.TempDir(), "--until", "2026-03-01T01:00Z")
	expect(t, 2, "restore", dir, "--config", config, "--data", t.TempDir(), "--until", "")
}

// The first member contacted is lagging and has no new entries. Its responses must not advance the directory's timestamp.
func TestFollowSkipsLaggingMember(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	f, dir := newFake(t, 2, 1), t.TempDir()
	followedFile(t, dir, 1, map[uint64]uint64{1: 10})
	f.set(func() {
		f.backup = func(member uint64, w io.Writer) {
			b, _ := backup.NewWriter(w, backup.Header{Cluster: "test", Member: member, Taken: time.Now(), Lagging: member != 1})
			_ = b.Close() // the command may have exited
		}
	})
	var printed bytes.Buffer
	follower := exec.Command(proctest.Self(t), "backup", "--follow", dir, "--whole", "1000000h", "--admin", f.address(1))
	follower.Stderr = &printed
	if err := follower.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = follower.Process.Kill() })
	var checked *backup.Header
	proctest.Within(t, waittest.Max, "the directory is checked", func() bool {
		checked, _ = backup.ReadHeader(backup.Local{}, filepath.Join(dir, backup.CheckedName))
		return checked != nil
	})
	if err := errors.Join(follower.Process.Signal(os.Interrupt), follower.Wait()); err != nil {
		t.Fatal(err)
	}
	if want := "member 2 is lagging or partitioned, so writes after 2026-03-01T01:00:00Z may be missing"; checked.Member != 1 ||
		!strings.Contains(printed.String(), want) {
		t.Errorf("checked with member %d, want 1, and %q in: %s", checked.Member, want, &printed)
	}
	var shown struct {
		AsOf time.Time `json:"as_of"`
	}
	if err := json.Unmarshal([]byte(expect(t, 0, "backup", "verify", dir, "--json").stdout), &shown); err != nil || shown.AsOf.Before(checked.Taken) {
		t.Errorf("as_of = %v, %v; want at least %v", shown.AsOf, err, checked.Taken)
	}
}

// If a full backup is due when backup --follow restarts, the log must be fetched first. The full backup's snapshots let the member
// truncate entries that are not backed up yet.
func TestFollowFetchesLogBeforeFullBackup(t *testing.T) {
	t.Parallel()
	f, dir := newFake(t, 1, 1), t.TempDir()
	content, err := os.ReadFile(followedFile(t, dir, 1, map[uint64]uint64{1: 10}))
	if err != nil {
		t.Fatal(err)
	}
	f.set(func() { f.backup = func(_ uint64, w io.Writer) { _, _ = w.Write(content) } })
	follower := exec.Command(proctest.Self(t), "backup", "--follow", dir, "--keep", "100000d", "--admin", f.address(1))
	if err := follower.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = follower.Process.Kill(), follower.Wait() })
	var files []backup.File
	proctest.Within(t, waittest.Max, "the directory grows", func() bool {
		files, _ = backup.List(backup.Local{}, dir)
		return len(files) > 1
	})
	if next := files[1]; next.Number != 2 || next.IsFull {
		t.Errorf("files = %v, want a log backup before the next full backup", files)
	}
	if h, err := backup.ReadHeader(backup.Local{}, files[1].Path); err != nil || h.Previous != 1 {
		t.Errorf("log backup header = %+v, %v; want Previous 1", h, err)
	}
}

func TestBackupVerifyAgeOnly(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	verify := func(code int, want string, flags ...string) {
		t.Helper()
		if output := expect(t, code, append([]string{"backup", "verify", dir}, flags...)...).stdout; !strings.Contains(output, want) {
			t.Errorf("%v: want %q in %s", flags, want, output)
		}
	}
	followedFile(t, dir, 1, map[uint64]uint64{1: 10, 2: 10})
	followedFile(t, dir, 2, map[uint64]uint64{2: 11})
	followedFile(t, dir, 3, map[uint64]uint64{2: 0})
	followedFile(t, dir, 4, map[uint64]uint64{1: 11})
	verify(1, "T02:00:00Z", "--age-only", "--max-age=1h") // the log of group 2 was lost after that

	checked, err := backup.Checked(backup.Header{Cluster: "test", Taken: time.Now()}, 5)
	if err = errors.Join(err, os.WriteFile(filepath.Join(dir, backup.CheckedName), checked, 0o600)); err != nil {
		t.Fatal(err)
	}
	verify(0, "INCOMPLETE")
	verify(1, "T02:00:00Z", "--age-only", "--max-age=1h")

	if err := os.WriteFile(filepath.Join(dir, backup.FileName(5, false)), []byte("never read"), 0o600); err != nil {
		t.Fatal(err)
	}
	verify(0, `"as_of"`, "--age-only", "--max-age=1h", "--json")
}
