package main_test

import (
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// reportingFake returns the address of a member of a cluster, which responds to every request for a backup with the group g.
func reportingFake(t *testing.T, cluster string, g backup.Group) string {
	var response strings.Builder
	w, err := backup.NewWriter(&response, backup.Header{Cluster: cluster, Member: 1, Taken: time.Now()})
	must(errors.Join(err, w.Begin(g), w.Close()))
	return servingFake(t, []byte(response.String()))
}

func TestFollowKeepsItsFilesAfterARollback(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	followedFile(t, dir, 1, map[uint64]uint64{1: 10})
	follow := func(address, want string) {
		t.Helper()
		r := expect(t, 1, "backup", "--follow", dir, "--admin", address)
		if !strings.Contains(r.stderr, want) {
			t.Errorf("want %q in: %s", want, r.stderr)
		}
		if files := namesMatching(dir, "0*"); !slices.Equal(files, []string{backup.FileName(1, true)}) {
			t.Fatalf("files = %q, want only the first full backup", files)
		}
	}

	follow(reportingFake(t, "other", backup.Group{ID: 1, IsRolledBack: true}), "contains backups of a different cluster")
	if marks := namesMatching(dir, "rolled-back"); len(marks) > 0 {
		t.Fatal("the response of another cluster has marked the directory")
	}

	follow(reportingFake(t, "test", backup.Group{ID: 1, IsRolledBack: true}), "continue in a new directory")
	// After a compaction, the member reports only a gap.
	follow(reportingFake(t, "test", backup.Group{ID: 1}), "continue in a new directory")
	expect(t, 0, "backup", "verify", dir)
}

func TestFollowRemovesAMarkerWithoutBackups(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must(os.WriteFile(filepath.Join(dir, "rolled-back"), nil, 0o600))

	var printed strings.Builder
	follower := exec.Command(proctest.Self(t), "backup", "--follow", dir, "--admin", servingFake(t, restorableContent(t)))
	follower.Stderr = &printed
	startCommand(t, follower)
	awaitFile(t, dir, backup.FileName(1, true))
	if code := signalAndWait(follower, syscall.SIGTERM); code != 0 || !strings.Contains(printed.String(), "warning: removing") {
		t.Errorf("exit code %d, want 0 and a warning: %s", code, &printed)
	}
	if marks := namesMatching(dir, "rolled-back"); len(marks) > 0 {
		t.Error("the marker remains, so the new backup cannot resume")
	}
}

// A rolled-back cluster may elect its leader just after a log backup has failed, or has reached a member without one.
func TestFollowTakesNoFullBackupBeforeItHasComparedTheLogs(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"failure", "lagging"} {
		t.Run(first, func(t *testing.T) {
			t.Parallel()
			f, dir, content := newFake(t, 1, 1), t.TempDir(), restorableContent(t)
			followedFile(t, dir, 1, map[uint64]uint64{1: 10})
			var requests atomic.Int64
			f.set(func() {
				f.backup = func(member uint64, w io.Writer) {
					switch n := requests.Add(1); {
					case n == 1 && first == "lagging":
						b, _ := backup.NewWriter(w, backup.Header{Cluster: "test", Member: member, Taken: time.Now(), Lagging: true})
						_ = b.Close() // a failure has the same effect
					case n == 2:
						_, _ = w.Write(content)
					}
				}
			})

			startCommand(t, exec.Command(proctest.Self(t), "backup", "--follow", dir, "--admin", f.address(1)))
			var files []backup.File
			proctest.Within(t, waittest.Max, "there is a new file", func() bool {
				files, _ = backup.ListAll(backup.Local{}, dir)
				return len(files) > 0 && files[len(files)-1].Number > 1
			})
			if last := files[len(files)-1]; last.IsFull {
				t.Errorf("files = %v, want a log backup before the next full backup", files)
			}
		})
	}
}

// A member that has started to send its log has compared it with the backup. If it cannot read that log, only a full backup can continue.
func TestFollowTakesAFullBackupIfTheLogIsUnreadable(t *testing.T) {
	t.Parallel()
	f, dir, content := newFake(t, 1, 1), t.TempDir(), restorableContent(t)
	followedFile(t, dir, 1, map[uint64]uint64{1: 10})
	var requests atomic.Int64
	f.set(func() {
		f.backup = func(member uint64, w io.Writer) {
			if requests.Add(1) == 2 {
				_, _ = w.Write(content)
				return
			}
			b, _ := backup.NewWriter(w, backup.Header{Cluster: "test", Member: member, Taken: time.Now()})
			log := backup.Group{ID: 1, After: backup.Position{Index: 10, Term: 2}, Position: backup.Position{Index: 20, Term: 2}}
			_ = errors.Join(b.Begin(log), b.Fail(errors.New("wal: corruption"))) // the command may have exited
		}
	})

	startCommand(t, exec.Command(proctest.Self(t), "backup", "--follow", dir, "--admin", f.address(1)))
	awaitFile(t, dir, backup.FileName(2, true))
}

// A current member without new entries sends no group, but it has compared its log with the backup too.
func TestShorterPeriodForcesAFullBackupOfAnIdleCluster(t *testing.T) {
	t.Parallel()
	f, dir, content := newFake(t, 1, 1), t.TempDir(), restorableContent(t)
	followedFile(t, dir, 1, map[uint64]uint64{1: 10})
	f.set(func() { f.backup = func(_ uint64, w io.Writer) { _, _ = w.Write(content) } })
	f.nodes[1].intercept(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/v1/backup/log" {
			return false
		}
		if b, err := backup.NewWriter(w, backup.Header{Cluster: "test", Member: 1, Taken: time.Now()}); err == nil {
			_ = b.Close() // the command may have exited
		}
		return true
	})

	must(os.WriteFile(filepath.Join(dir, "keep"), []byte("7d"), 0o600))
	startCommand(t, exec.Command(proctest.Self(t), "backup", "--follow", dir, "--keep", "1d", "--admin", f.address(1)))
	awaitFile(t, dir, backup.FileName(2, true))
}
