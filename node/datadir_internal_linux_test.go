package node

import (
	"os"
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
