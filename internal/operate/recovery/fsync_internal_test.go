package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/test/fsynctest"
)

// dirWithFiles returns a new directory with the named files and their parents.
func dirWithFiles(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range names {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(name), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestArchiveIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		parent := dirWithFiles(t, "data/wal/segment")
		fsynctest.Record(t, parent, func() error {
			_, err := archive(filepath.Join(parent, "data"), generation.New(""))
			return err
		}).After("rename data").WantSynced(".")
	})
}

func TestEachMoveIntoTheArchiveIsDurableBeforeTheNext(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := dirWithFiles(t, "snap/snapshot", "wal/segment", "generation")
		calls := fsynctest.Record(t, dir, func() error { return moveInto(dir, filepath.Join(dir, "archive")) })
		calls.Before("rename wal").WantSynced(".", "archive")
		calls.Before("rename generation").WantSynced(".", "archive")
		calls.WantSynced(".", "archive")
	})
}

func TestCopiedStateIsDurableBeforeItReplacesTheOldOne(t *testing.T) {
	fsynctest.Run(t, func() {
		from, dir := dirWithFiles(t, "maps.db"), dirWithFiles(t, "state/1/maps.db", "state/1.damaged/maps.db")
		to := &target{Survivor: &Survivor{Dir: dir}}
		calls := fsynctest.Record(t, dir, func() error { return to.copyState(from, 1) })
		calls.Before("remove state/1.damaged/maps.db").WantSynced("state/1.copied", "state/1.copied/maps.db")
		calls.WantSynced("state")
	})
}

func TestSavedWALIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := dirWithFiles(t, "wal/segment")
		calls := fsynctest.Record(t, dir, func() error { return saveWAL(dir, filepath.Join(dir, "saved")) })
		calls.WantSynced(".", "saved", "saved/segment")
	})
}
