package backupcmd

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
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
			c := &chain{backupClient: client, dir: dir, lock: lock}
			expired, latest := filepath.Join(dir, backup.FileName(1, true)), filepath.Join(dir, backup.FileName(2, true))
			w := &fullResult{err: cause}
			err = errors.Join(os.WriteFile(expired, oldBackup(t, "own"), 0o600), os.WriteFile(latest, oldBackup(t, "own"), 0o600),
				c.loadHistory([]backup.File{{Path: latest, IsFull: true}}), c.prune(t.Context(), client, w))
			if err != nil {
				t.Fatal(err)
			}
			if isPruned := isMissing(c.store, expired); isPruned != (name == "own") {
				t.Errorf("expired backup pruned = %t, want true only for the same cluster", isPruned)
			}
			if errors.Is(w.err, errOtherHistory) != (name == "other") {
				t.Errorf("backup error = %v, want errOtherHistory only for another cluster", w.err)
			}
		})
	}
}
