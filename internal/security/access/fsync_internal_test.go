package access

import (
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/test/fsynctest"
)

func TestSaveIsAtomicAndDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		f, err := Edit(filepath.Join(dir, "users.toml"))
		if err != nil {
			t.Fatal(err)
		}
		calls := fsynctest.Record(t, dir, f.Save)
		calls.Before("rename users.toml").WantSynced(".users.toml.*")
		calls.WantSynced(".")
	})
}
