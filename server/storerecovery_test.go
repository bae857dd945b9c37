package server_test

import (
	"errors"
	"os"
	"testing"

	"github.com/connectraft/connect/internal/operate/recovery"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
)

func TestRecoveryKeepsAStoreThatIsAheadOfTheLog(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		c := servertest.Start(t, storedJournalService(), 1)
		walDir, oldWAL := datadir.WALPath(c.Dirs[0]), t.TempDir()
		appendToJournal(t, c.Servers[0], "a")
		c.Kill(0)
		check(os.CopyFS(oldWAL, os.DirFS(walDir)))

		// The store commits a write that the log then loses.
		c.Restart(0)
		appendToJournal(t, c.Servers[0], "b")
		check(snapshotJournal(t, c.Servers[0]))
		c.Kill(0)
		check(errors.Join(os.RemoveAll(walDir), os.Rename(oldWAL, walDir)))
		if c.TryRestart(0, storedJournalService()) == nil {
			t.Fatal("the node started with a log that is behind its store")
		}

		survivor, err := recovery.Read(c.Dirs[0])
		check(err)
		verdict, err := recovery.Assess([]*recovery.Survivor{survivor})
		check(err)
		if verdict.Done || len(verdict.Objections) > 0 || verdict.Groups[0].HasQuorum {
			t.Fatalf("verdict = %+v, want a repair that reports a possible loss", verdict)
		}
		_, err = verdict.Apply()
		check(err)

		c.Restart(0)
		wantJournal(t, c.Servers[0], "ab")
	})
}
