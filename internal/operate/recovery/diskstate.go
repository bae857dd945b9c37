package recovery

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

// readRecords returns the records of the on-disk state in dir, or none if the state is incomplete or has a custom format.
func readRecords(dir string) (records []statemachine.Record, err error) {
	if diskstate.Exists(dir) {
		err = diskstate.ReadCommit(dir, func(c *diskstate.Commit) error {
			records = c.Records
			return nil
		})
		return records, err
	}

	path := filepath.Join(dir, boltfile.BucketsFile)
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	err = boltfile.View(path, func(tx *bbolt.Tx) error {
		records = boltfile.Records(tx)
		return nil
	})
	return records, err
}

// exportDiskState writes an on-disk state as a snapshot. Package bolt modifies a state when it opens it, so such a state is first
// copied to the directory temp.
func (r *reader) exportDiskState(w io.Writer, temp string) error {
	dir := diskstate.Locate(r.dir, r.group, r.log.Mark().Index)
	if diskstate.Exists(dir) {
		return diskstate.ReadCommit(dir, func(c *diskstate.Commit) error {
			return apply.SnapshotDiskState(w, adapter.New(commitMachine{commit: c}), dir)
		})
	}
	defer func() { _ = os.RemoveAll(temp) }()
	if err := os.CopyFS(temp, os.DirFS(dir)); err != nil {
		return err
	}
	// A machine needs at least one command, although this one only writes a snapshot.
	machine, err := bolt.Buckets()(statemachine.Read("unused", func(*bbolt.Tx, bool) (bool, error) { return false, nil }))
	if err != nil {
		return err
	}
	return apply.SnapshotDiskState(w, adapter.New(machine), temp)
}

// commitMachine is a stub state machine with the methods that apply.SnapshotDiskState calls.
type commitMachine struct {
	statemachine.Machine
	statemachine.Durable
	commit *diskstate.Commit
}

func (m commitMachine) Open(string) ([]statemachine.Record, error) { return m.commit.Records, nil }
func (m commitMachine) Snapshot(w io.Writer) error                 { return m.commit.Snapshot(w) }
func (m commitMachine) Close() error                               { return nil }
