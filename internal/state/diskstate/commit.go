package diskstate

import (
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/statemachine"
)

// Commit is a committed state, which tools can read without the service's types. It is valid until the function that receives it
// returns.
type Commit struct {
	Records []statemachine.Record

	// write hides the store's types, whose B-trees would otherwise be compiled again in every package that imports server.
	write func(io.Writer) error
}

// Snapshot writes the state in the format of statemachine.Machine.Snapshot.
func (c *Commit) Snapshot(w io.Writer) error {
	return boltfile.Guard(func() error { return c.write(w) })
}

// Exists reports whether dir contains a file of this package, which may be incomplete.
func Exists(dir string) bool {
	found, _ := hasFile(dir)
	return found
}

// hasFile is like Exists, but distinguishes an I/O error from a missing file.
func hasFile(dir string) (bool, error) {
	info, err := os.Stat(filepath.Join(dir, boltfile.MapsFile))
	return err == nil && info.Size() > 0, vfs.IgnoreMissing(err)
}

// Locate returns the directory with a group's state in the data directory of a stopped node, given the index at which its log starts.
// That is the directory of a received file if the node has not finished installing it.
func Locate(data string, group, logStart uint64) string {
	if received := datadir.ReceivedPath(data, group, logStart); logStart != 0 && Exists(received) {
		return received
	}
	return datadir.StatePath(data, group)
}

// ReadCommit calls read with the last commit in dir, if there is one. It does not modify the directory. The state must not be open.
func ReadCommit(dir string, read func(*Commit) error) error {
	if found, err := hasFile(dir); !found {
		return err
	}
	return boltfile.View(filepath.Join(dir, boltfile.MapsFile), func(tx *bbolt.Tx) error { return withCommit(tx, read) })
}

// ReadCommit is like the function [ReadCommit], for an open state. It may be called from any goroutine.
func (m *Machine) ReadCommit(read func(*Commit) error) error {
	m.installing.RLock()
	defer m.installing.RUnlock()
	s := m.store.Load()
	if s == nil {
		return errNotOpen
	}
	return s.inspect(func(v *view) error { return withCommit(v.tx, read) })
}

func withCommit(tx *bbolt.Tx, read func(*Commit) error) error {
	r, records, err := readCommit(tx)
	if r == nil {
		return err
	}
	return read(&Commit{Records: records, write: func(w io.Writer) error {
		defer boltfile.ReadAhead(tx)()
		return r.write(tx, w, nil)
	}})
}
