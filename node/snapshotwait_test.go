package node_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A member that needs a snapshot and cannot store it says so, for as long as that is what it waits for.
func TestReadyTellsThatASnapshotIsNotStored(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, behind, _ := lacksEntries(t)
		n, dir := c.open(behind), filepath.Join(c.nodeOptions(behind).Dir, "snap")
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		c.serve(behind)
		c.within("the node says why it does not catch up", func() bool {
			err := n.Group(1).Ready()
			return errors.Is(err, fs.ErrNotExist) && strings.Contains(err.Error(), "failed to store the snapshot")
		})
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		c.ready()
	})
}
