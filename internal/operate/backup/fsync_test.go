package backup_test

import (
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/fsynctest"
)

func TestCreateFileAndRemoveAreDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		path := filepath.Join(dir, "backup")
		calls := fsynctest.Record(t, dir, func() error {
			return backup.CreateFile(path, header, func(w *backup.Writer, _ string) error { return w.Begin(state) })
		})
		calls.Before("rename backup").WantSynced("*.part/backup")
		calls.Before("remove *.part").WantSynced(".")

		fsynctest.Record(t, dir, func() error { return backup.Local{}.Remove(dir, []string{path}) }).WantSynced(".")
	})
}
