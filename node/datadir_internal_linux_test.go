package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/system/datadir"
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
	root := t.TempDir()
	d, volume := dataDir(filepath.Join(root, "data")), filepath.Join(root, "volume")
	if err := os.Symlink(volume, string(d)); err != nil {
		t.Fatal(err)
	}
	if err := d.checkUnlocked(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing volume: got %v, want ErrNotExist", err)
	}

	if err := errors.Join(os.Mkdir(volume, 0o700), d.checkUnlocked()); err != nil {
		t.Errorf("empty volume: %v", err)
	}
}
