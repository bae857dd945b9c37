package server_test

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/node"
)

// releasedDirectory extracts a data directory that a release has written: 0.7 is commit 869de4af. Never regenerate these archives.
func releasedDirectory(t *testing.T, name string) string {
	t.Helper()
	archive, err := zip.OpenReader("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()

	dir := t.TempDir()
	if err := os.CopyFS(dir, archive); err != nil {
		t.Fatal(err)
	}
	return dir
}

// The first letters are only in the store, because the log is compacted. The last two are only in the log.
func TestRelease07StoreResumes(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, storedJournalService(), 1)
		c.Kill(0)
		c.Dirs[0] = releasedDirectory(t, "release-0.7/store.zip")

		c.Restart(0)
		wantJournal(t, c.Servers[0], "abcdefghijklmnopqrstuvwxyz")
	})
}

// Node 3 has reset its log for a received state file, and still has its old state, which lacks "customer". Its peers
// stay down, so that they cannot replace a state that it fails to install.
func TestRelease07ReceivedStateIsInstalled(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, meteringService(nil), 3)
		for range 18 {
			sent(meterUse, "customer")(t, c.Servers[0])
		}
		query, _ := meterUsage.With("customer")
		readLocally := func(i int) string {
			result, err := c.Servers[i].Node().Group(1).Read(t.Context(), query.Command, node.Stale(0))
			if err != nil {
				t.Fatal(err)
			}
			return string(result.Answer)
		}
		hasUsage("customer", 18)(t, c.Servers[0])
		want := readLocally(0)

		for i := range c.Servers {
			c.Kill(i)
		}
		c.Dirs[2] = releasedDirectory(t, "release-0.7/received.zip")
		c.RestartWith(2, meteringService(nil), withStorage("disk"))

		if got := readLocally(2); got != want {
			t.Errorf("got the usage %q, want %q", got, want)
		}
		if left, _ := os.ReadDir(filepath.Join(c.Dirs[2], "state", "received")); len(left) > 0 {
			t.Errorf("got the leftover files %v, want none", left)
		}
	})
}
