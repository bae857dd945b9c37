// Package offline reads the log and the snapshots in a data directory without Raft: for tools, and for a node's startup checks.
package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// BatchBytes is the size of one read of log entries.
const BatchBytes = 4 << 20

// RequireLog returns an error if dir has no WAL directory.
func RequireLog(dir string) error {
	if _, err := os.Stat(datadir.WALPath(dir)); err != nil {
		return fmt.Errorf("%s is not a data directory: no write-ahead log found: %w", dir, err)
	}
	return nil
}

// EachEntry calls visit for the entries from first to last, inclusive, and stops at the first error.
func EachEntry(log *wal.Group, first, last uint64, visit func(*pb.Entry) error) error {
	for next := first; next <= last; {
		entries, err := log.Entries(next, last+1, BatchBytes)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := visit(e); err != nil {
				return err
			}
		}
		next += uint64(len(entries))
	}
	return nil
}

// ViewStopped calls view with read-only access to the logs and snapshots of a stopped node. It locks the WAL, so it needs write
// permission, and returns wal.ErrLocked if the node runs.
func ViewStopped(dir string, view func(wal.Identity, map[uint64]*wal.Group, Snapshots) error) error {
	store, err := ReadSnapshots(dir)
	if err != nil {
		return err
	}
	o := wal.InspectOptions{FS: vfs.OS{}, Dir: datadir.WALPath(dir), FenceUnreadableEnd: true}
	err = wal.ViewStopped(o, store.Ends, func(id wal.Identity, logs map[uint64]*wal.Group) error { return view(id, logs, store) })
	return errors.Join(err, store.Close())
}

// ReadUUID returns the cluster UUID of a non-empty log in a data directory of generation g. It returns "" if both superblocks
// are lost.
func ReadUUID(walDir, cluster string, g generation.ID) (string, error) {
	record, ok, err := ReadRecord(walDir, g)
	if !ok || err != nil || record.UUID != "" {
		return record.UUID, err
	}
	return clusterid.Derive(cluster, g).UUID, nil
}

// ReadRecord returns the record in the superblocks of a log. ok is false if both are lost.
func ReadRecord(walDir string, g generation.ID) (record clusterid.Record, ok bool, err error) {
	metadata, ok, err := wal.ReadMetadata(wal.InspectOptions{Dir: walDir})
	if ok {
		record, err = clusterid.Decode(metadata, g)
	}
	return record, ok, err
}

// Snapshots wraps a data directory's snapshot store, which is nil if the snapshot directory does not exist.
type Snapshots struct{ Store *snap.Store }

// ReadSnapshots opens the snapshots without creating anything.
func ReadSnapshots(dir string) (Snapshots, error) {
	if _, err := os.Stat(filepath.Join(dir, datadir.Snap)); errors.Is(err, fs.ErrNotExist) {
		return Snapshots{}, nil
	}
	store, err := snap.Open(filepath.Join(dir, datadir.Snap), snap.Options{})
	return Snapshots{store}, err
}

// Close closes the store, if there is one.
func (s Snapshots) Close() error {
	if s.Store == nil {
		return nil
	}
	return s.Store.Close()
}

// Since returns a group's snapshots at or after an index, newest first. Those since the log's mark are contiguous with the log.
func (s Snapshots) Since(group, index uint64) []snap.Manifest {
	if s.Store == nil {
		return nil
	}
	return slices.DeleteFunc(s.Store.List(group), func(m snap.Manifest) bool { return m.Index < index })
}

// Ends returns the positions of a group's intact snapshots. Entries that a snapshot covers do not count as lost.
func (s Snapshots) Ends(group uint64) (ends []wal.Mark) {
	for _, m := range s.Since(group, 0) {
		if _, err := s.Check(group, m.Index); err == nil {
			ends = append(ends, wal.Mark{Index: m.Index, Term: m.Term, ConfState: m.ConfState})
		}
	}
	return ends
}

// Check verifies a snapshot, and returns its catalog.
func (s Snapshots) Check(group, index uint64) (*apply.Catalog, error) {
	opened, err := s.Store.Load(group, index)
	if err != nil {
		return nil, err
	}
	catalog, _ := apply.ReadCatalog(opened) // an unknown format is not corruption
	return cmp.Or(catalog, new(apply.Catalog)), opened.Close()
}
