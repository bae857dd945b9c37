package recovery

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/offline"
	"github.com/connectraft/connect/wal"
)

// Export writes groups from the data directory of a stopped survivor to a backup, and calls done after each. It writes a group's
// newest state and all entries after it, including those that are not known to be committed. The directory is not modified.
//
// A sharded cluster is recovered in this way, because no single survivor could store all shards.
func (s *Survivor) Export(w *backup.Writer, groups []uint64, scratch string, done func(group uint64)) error {
	return offline.ViewStopped(s.Dir, func(_ wal.Identity, logs map[uint64]*wal.Group, store offline.Snapshots) error {
		for _, id := range groups {
			// Read the group again, because a node may have run since Read released the lock.
			r := &reader{dir: s.Dir, replica: s.ReplicaID, group: id, log: logs[id], store: store}
			if r.log == nil || r.read() != nil || r.Last != s.Groups[id].Last {
				return errors.New("the log changed during recovery: run the command again")
			}
			at, err := r.exportState(w, scratch)
			if err == nil && at.Index < r.Last.Index {
				err = r.exportLog(w, at)
			}
			if err != nil {
				return fmt.Errorf("group %d: %w", id, err)
			}
			done(id)
		}
		return nil
	})
}

// exportState writes the state that the log continues from, and returns its position.
func (r *reader) exportState(w *backup.Writer, scratch string) (backup.Position, error) {
	g := backup.Group{ID: r.group, Position: backup.Position{Index: r.at, Term: r.termAt(r.at)}, Clock: r.clock}
	g.IsInitial = r.at <= 1
	if err := w.Begin(g); err != nil || g.IsInitial {
		return g.Position, err
	}
	if !r.hasBase {
		return g.Position, errors.New("cannot read an on-disk state that package bolt did not write: restore a backup instead")
	}
	if r.base == nil || r.base.Index != r.at {
		return g.Position, r.exportDiskState(w, filepath.Join(scratch, "state"))
	}
	snapshot, err := r.store.Store.Load(r.group, r.at)
	if err != nil {
		return g.Position, err
	}
	_, err = io.Copy(w, snapshot)
	return g.Position, errors.Join(err, snapshot.Close())
}

// exportLog writes the entries after a position.
func (r *reader) exportLog(w *backup.Writer, after backup.Position) error {
	err := w.Begin(backup.Group{ID: r.group, After: after, Position: backup.Position{Index: r.Last.Index, Term: r.Last.Term}})
	if err != nil {
		return err
	}
	return offline.EachEntry(r.log, after.Index+1, r.Last.Index, func(e *pb.Entry) error {
		if e.GetType() != pb.EntryNormal {
			return w.Entry(e.GetTerm(), nil)
		}
		return w.Entry(e.GetTerm(), e.GetData())
	})
}
