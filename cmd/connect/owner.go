package main

import (
	"fmt"
	"io"

	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/vfs"
)

// keepOwner lets a node read what root has written to its data directory. A failure is only a warning: the data is whole, and
// the node may run as root.
func keepOwner(warnings io.Writer, dir string) {
	if err := vfs.KeepOwner(dir, generation.FileName, "wal", "snap", "state"); err != nil {
		_, _ = fmt.Fprintf(warnings, "warning: %q; unless the node runs as root, give its files to its user with chown -R before "+
			"you start it\n", err.Error())
	}
}
