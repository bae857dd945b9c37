package backupcmd

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/system/vfs"
)

// oldBackup returns a full backup of a cluster, taken long ago. It omits group 1, whose state would need a valid catalog.
func oldBackup(t *testing.T, cluster string) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := backup.NewWriter(&b, backup.Header{Cluster: cluster, Taken: time.Unix(1, 0)})
	if err == nil {
		err = errors.Join(w.Begin(backup.Group{ID: 2, Position: backup.Position{Index: 1, Term: 1}}), w.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// runCleanup runs the pending cleanup to its end.
func runCleanup(t *testing.T, c *chain) {
	t.Helper()
	c.thinner = c.newThinner(t.Context())
	err := c.advanceCleanup(t.Context())
	if c.cleanupDone != nil {
		err = c.finishCleanup(t.Context(), <-c.cleanupDone)
		c.cleanupDone = nil
	}
	if err != nil {
		t.Fatal(err)
	}
}

// failFull ends a full backup with cause, runs the cleanup, and returns the error that the backup reports.
func failFull(t *testing.T, c *chain, cause error) error {
	t.Helper()
	w := &fullResult{err: c.confirmIfFull(t.Context(), c.backupClient, cause)}
	c.requestCleanup(w)
	runCleanup(t, c)
	return w.err
}

func TestFullDiskPrunesOnlyAfterVerifyingCluster(t *testing.T) {
	causes := []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT}
	if runtime.GOOS == "windows" {
		causes = []syscall.Errno{112} // ERROR_DISK_FULL
	}
	for _, cause := range causes {
		t.Run(cause.Error(), func(t *testing.T) { testPruneAfter(t, cause) })
	}
}

func testPruneAfter(t *testing.T, cause error) {
	for name, response := range map[string][]byte{"own": oldBackup(t, "own"), "other": oldBackup(t, "other"), "down": nil} {
		t.Run(name, func(t *testing.T) {
			member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(response) }))
			defer member.Close()
			client := &backupClient{Cluster: &remote.Cluster{Transport: remote.PlainTransport()}, store: backup.Local{},
				source: admin.Member{ID: 1, Admin: member.Listener.Addr().String()}}
			dir := t.TempDir()
			lock, _, err := client.lockDir(t.Context(), dir)
			if err != nil {
				t.Fatal(err)
			}
			defer lock.Close()
			c := &chain{backupClient: client, dir: dir, lock: lock, health: new(health)}
			expired, latest := filepath.Join(dir, backup.FileName(1, true)), filepath.Join(dir, backup.FileName(2, true))
			err = errors.Join(os.WriteFile(expired, oldBackup(t, "own"), 0o600), os.WriteFile(latest, oldBackup(t, "own"), 0o600),
				c.loadHistory([]backup.File{{Path: latest, IsFull: true}}))
			if err != nil {
				t.Fatal(err)
			}
			err = failFull(t, c, cause)
			if isPruned := isMissing(c.store, expired); isPruned != (name == "own") {
				t.Errorf("expired backup pruned = %t, want true only for the same cluster", isPruned)
			}
			if errors.Is(err, errOtherHistory) != (name == "other") {
				t.Errorf("backup error = %v, want errOtherHistory only for another cluster", err)
			}
		})
	}
}

// recentChain returns a chain over three full backups of 1,000 bytes, taken 30, 23 and 1 hours ago. keep is --keep.
func recentChain(t *testing.T, log io.Writer, keep *time.Duration) *chain {
	t.Helper()
	c := &chain{backupClient: quietClient(log), dir: t.TempDir(), health: new(health), full: &backup.Summary{Bytes: 1000}}
	for i, age := range []time.Duration{30, 23, 1} {
		// Each has another suspicion, so none is redundant.
		c.full.Header = backup.Header{Cluster: "own", Suspect: []string{"a", "b", ""}[i], Taken: time.Now().Add(-age * time.Hour)}
		err := backup.CreateFile(filepath.Join(c.dir, backup.FileName(uint64(i+1), true)), c.full.Header,
			func(*backup.Writer, string) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
	}

	lock, _, err := c.lockDir(t.Context(), c.dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lock.Close() })
	c.lock = lock
	if err := c.initRetention(t.Context(), keep); err != nil {
		t.Fatal(err)
	}
	return c
}

func oldestNumber(t *testing.T, c *chain) uint64 {
	t.Helper()
	files, err := backup.List(c.store, c.dir)
	if err != nil {
		t.Fatal(err)
	}
	return files[0].Number
}

func TestDefaultRetentionIsOneDay(t *testing.T) {
	c := recentChain(t, io.Discard, nil)
	c.requestCleanup(&fullResult{number: 3, Summary: c.full})
	runCleanup(t, c)
	if oldestNumber(t, c) != 1 {
		t.Error("the backup from which yesterday is restored was deleted")
	}
	if !isMissing(c.store, filepath.Join(c.dir, keepName)) {
		t.Error("the default was saved, so a restart would never shorten it")
	}
	if got := c.retention(); got != 24*time.Hour {
		t.Errorf("retention = %v", got)
	}
}

func TestLowSpaceShortensOnlyTheDefaultRetention(t *testing.T) {
	t.Cleanup(func() { spaceOf = vfs.SpaceOf })
	for name, test := range map[string]struct {
		space  vfs.Space
		keep   *time.Duration
		oldest []uint64 // after each check
	}{
		"enough":              {vfs.Space{Free: 2000, Total: 20_000}, nil, []uint64{1}},
		"below two backups":   {vfs.Space{Free: 1999, Total: 5000}, nil, []uint64{2, 3, 3}},
		"full of other files": {vfs.Space{Free: 2000, Total: 1 << 40}, nil, []uint64{1}},
		"unknown":             {vfs.Space{}, nil, []uint64{1}},
		"--keep":              {vfs.Space{Free: 0, Total: 5000}, new(24 * time.Hour), []uint64{1}},
	} {
		spaceOf = func(string) (vfs.Space, bool) { return test.space, test.space.Total > 0 }
		var log strings.Builder
		c := recentChain(t, &log, test.keep)
		for _, want := range test.oldest {
			c.checkSpace()
			runCleanup(t, c)
			got, reported := oldestNumber(t, c), strings.Count(log.String(), "deleted the history")
			if got != want || reported != int(want-1) {
				t.Errorf("%s: the oldest file is %d, want %d; log: %s", name, got, want, &log)
			}
		}
	}
}

func TestCorruptedLatestBackupPreservesTheHistory(t *testing.T) {
	spaceOf = func(string) (vfs.Space, bool) { return vfs.Space{Total: 5000}, true }
	t.Cleanup(func() { spaceOf = vfs.SpaceOf })
	c := recentChain(t, io.Discard, nil)
	if err := c.finishCleanup(t.Context(), cleanupResult{err: io.ErrUnexpectedEOF, isUnusable: true}); err != nil {
		t.Fatal(err)
	}

	c.checkSpace()
	runCleanup(t, c)
	if got := oldestNumber(t, c); got != 1 {
		t.Errorf("the oldest file is %d, want 1", got)
	}
}

// An exhausted quota does not show in the free space.
func TestFailedWriteShortensTheDefaultRetention(t *testing.T) {
	cause := syscall.EDQUOT
	if runtime.GOOS == "windows" {
		cause = 112 // ERROR_DISK_FULL
	}
	for cluster, want := range map[string]uint64{"own": 2, "other": 1} {
		response := oldBackup(t, cluster)
		member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(response) }))
		defer member.Close()
		c := recentChain(t, io.Discard, nil)
		c.Transport, c.source = remote.PlainTransport(), admin.Member{ID: 1, Admin: member.Listener.Addr().String()}

		err := c.checkHistory(&c.full.Header)
		_ = failFull(t, c, cause)
		if got := oldestNumber(t, c); got != want || err != nil {
			t.Errorf("with the %s cluster, the oldest file is %d, %v; want %d", cluster, got, err, want)
		}
	}
}
