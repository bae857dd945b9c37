package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/internal/system/vfs"
)

// KeepOwner transfers files that root has written in a data directory to the directory's owner. A failure is only a warning,
// because the data is intact and the node may run as root. extra names entries of dir besides those that a node uses.
func KeepOwner(warnings io.Writer, dir string, extra ...string) {
	parts := append([]string{generation.FileName, generation.RestoreName, datadir.Snap, datadir.State}, extra...)

	// The owner of dir may have created a link to anywhere, so a linked WAL goes to the owner of its target.
	var walErr error
	if _, err := os.Readlink(datadir.WALPath(dir)); err == nil {
		walErr = vfs.KeepOwner(datadir.WALPath(dir), ".")
	} else {
		parts = append(parts, datadir.WAL)
	}

	if err := errors.Join(walErr, vfs.KeepOwner(dir, parts...)); err != nil {
		_, _ = fmt.Fprintf(warnings, "warning: %q; unless the node runs as root, use chown -R to make its user the owner of the files "+
			"before starting it\n", err.Error())
	}
}

// PrintDataDir prints the absolute path of the directory that was written for a member. Nodes that start on other, empty
// directories would bootstrap a cluster without the data.
func PrintDataDir(stderr io.Writer, member uint64, dir string) {
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	_, _ = fmt.Fprintf(stderr, "member %d must use the data directory %q: check its -data flag or node.data before you start it\n", member, dir)
}

// ReplaceFile writes a file atomically and durably.
func ReplaceFile(path string, text []byte, mode os.FileMode) error {
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := (vfs.OS{}).Rename(path+".new", path); err != nil {
		return err
	}
	return vfs.OS{}.SyncName(path)
}

// CheckPath rejects a path that was probably not meant literally. label describes the path in the error.
func CheckPath(label, path string) error {
	if flaw := input.PathFlaw(path); flaw != "" {
		return fmt.Errorf("%s %q: the path %s; want a literal path", label, path, flaw)
	}
	return nil
}

// Exists reports whether a file or directory exists.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
