package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/storage/datadir"
)

func TestUnreadableStateDirectoryMayHaveStates(t *testing.T) {
	d := dataDir(t.TempDir())
	if d.hasStates() {
		t.Error("hasStates() = true without a state directory")
	}

	// A symbolic link to itself stands in for an I/O error.
	if err := os.Symlink(d.path(datadir.State), d.path(datadir.State)); err != nil {
		t.Fatal(err)
	}
	if !d.hasStates() {
		t.Error("hasStates() = false after an I/O error")
	}
}

// A volume that appears just after the check may be in use by another process.
func TestMissingVolumeDoesNotCountAsUnlocked(t *testing.T) {
	for _, link := range []string{"data", "data/wal"} {
		root := t.TempDir()
		d, volume, path := dataDir(filepath.Join(root, "data")), filepath.Join(root, "volume"), filepath.Join(root, link)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.Symlink(volume, path)); err != nil {
			t.Fatal(err)
		}
		if err := d.checkUnlocked(); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s links to a missing volume: got %v, want ErrNotExist", link, err)
		}

		if err := errors.Join(os.Mkdir(volume, 0o700), d.checkUnlocked()); err != nil {
			t.Errorf("%s links to an empty volume: %v", link, err)
		}
	}
}
