package restore_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/test/fsynctest"
)

// recordWrite restores a small backup into dir, and returns the system calls.
func recordWrite(t *testing.T, dir string) fsynctest.Calls {
	t.Helper()
	file := write(t, state(5, 1, "content"))
	return fsynctest.Record(t, dir, func() error { return restore.Write(t.Context(), member(dir), []string{file}) })
}

func TestEverythingElseIsDurableBeforeTheWALIsPublished(t *testing.T) {
	fsynctest.Run(t, func() {
		calls := recordWrite(t, t.TempDir())
		calls.Before("rename wal").WantSynced(".")
		calls.WantSynced(".")
	})
}

// The directory of the WAL exists, as a mount point does, so the WAL is copied. An earlier attempt was interrupted during its copy.
func TestEachStepOfAWALCopyIsDurableBeforeTheNext(t *testing.T) {
	fsynctest.Run(t, func() {
		const marker, source = "wal/restoring", "state/restoring/wal"
		dir := t.TempDir()
		for _, name := range []string{source + "/old", "wal/old", marker, "generation"} {
			path := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		}

		calls := recordWrite(t, dir)
		calls.Before("remove " + marker).WantSynced("wal")
		calls.Before("remove "+source).WantSynced(".", "wal")

		copying := calls.After("create " + marker)
		copying.Before("create wal/*").WantSynced("wal", marker)
		copying.Before("rename "+source).WantSynced("wal", "wal/*")
		copying.Before("remove " + marker).WantSynced("state/restoring")
	})
}
