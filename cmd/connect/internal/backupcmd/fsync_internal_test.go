package backupcmd

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/fsynctest"
)

func TestPublishedBackupIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir, content := t.TempDir(), oldBackup(t, "test")
		summary, err := backup.Verify(bytes.NewReader(content), nil)
		if err != nil {
			t.Fatal(err)
		}
		f, err := new(backupClient).createPending(t.Context(), filepath.Join(dir, "backup"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Discard()

		calls := fsynctest.Record(t, dir, func() error {
			_, err := f.Write(content)
			return errors.Join(err, f.Publish(summary))
		})
		calls.Before("rename backup").WantSynced("*.part")
		calls.WantSynced(".")
	})
}
