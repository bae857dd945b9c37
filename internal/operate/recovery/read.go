package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/operate/offline"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// ErrNoLog is returned for a node's data directory whose log was never initialized or is completely lost. There is nothing to
// recover.
var ErrNoLog = errors.New("the log was never initialized or is completely lost")

// Read inspects a stopped node's data directory without modifying it. It returns [wal.ErrLocked] if the node is running, and
// [ErrNoLog] if there is no log.
func Read(dir string) (*Survivor, error) {
	s, err := read(dir)
	sibling, nested := datadir.RetiredPaths(dir, datadir.WAL)
	for _, archived := range []string{sibling, nested} {
		switch {
		case isMissing(archived):
		case err == nil:
			s.Ended = archived
		case !errors.Is(err, wal.ErrLocked):
			err = fmt.Errorf("%w; the node archived its previous log in %s: to use that log, move it back to %s", err, archived,
				datadir.WALPath(dir))
		}
	}
	return s, err
}

func read(dir string) (*Survivor, error) {
	s := &Survivor{Dir: dir, Groups: map[uint64]*Group{}}
	if isMissing(datadir.WALPath(dir)) && !isMissing(filepath.Join(dir, datadir.Snap)) {
		return nil, fmt.Errorf("%s: %w", dir, ErrNoLog)
	}
	if err := offline.RequireLog(dir); err != nil {
		return nil, err
	}
	var err error
	if s.Generation, err = generation.Before(dir); err != nil {
		return nil, err
	}
	if _, err := generation.Read(dir); errors.Is(err, generation.ErrUnfinished) {
		s.Interrupted = true
	}
	err = offline.ViewStopped(dir, func(id wal.Identity, groups map[uint64]*wal.Group, store offline.Snapshots) error {
		if id == (wal.Identity{}) {
			return fmt.Errorf("%s: %w", dir, ErrNoLog)
		}
		s.ID, s.ReplicaID, s.Incarnation, s.Cluster = replicaid.Member(id.NodeID), id.NodeID, id.Incarnation, id.ClusterID
		s.Origin = generation.ReadOrigin(vfs.OS{}, datadir.WALPath(dir), id.Incarnation)
		record, _, err := offline.ReadRecord(datadir.WALPath(dir), s.Generation)
		if err != nil {
			return err
		}
		s.Root = record.Root
		for group, log := range groups {
			if _, isEvicted := record.Tombstones[group]; isEvicted { // its files may be partly deleted
				continue
			}
			r := &reader{dir: dir, replica: s.ReplicaID, group: group, log: log, store: store}
			if err := r.read(); err != nil {
				return fmt.Errorf("%s: group %d: %w", dir, group, err)
			}
			s.Groups[group] = &r.Group
		}
		return nil
	})
	if err == nil && len(s.Groups) > 0 {
		s.UUID, err = offline.ReadUUID(datadir.WALPath(dir), s.Cluster, s.Generation)
	}
	return s, err
}

// reader reads one group.
type reader struct {
	Group
	dir     string
	replica uint64 // the survivor's Raft ID
	group   uint64
	log     *wal.Group
	store   offline.Snapshots
	at      uint64 // index of the base
	hasBase bool   // whether State comes from a snapshot or an on-disk state
	clock   int64  // replicated time of the base
}

func (r *reader) read() error {
	if d := r.log.Corruption(); d != nil {
		r.Corruption, r.isLogCorrupt = d.Error(), true
		r.skipGaps()
	}
	if d := private.Of(r.log).PossibleTailLoss(); d != nil { // a node with peers or an on-disk state does not start on this log
		r.Corruption = cmp.Or(r.Corruption, fmt.Sprintf("the end of the log is unknown: %s: expected %s, found %s", d.File, d.Expected, d.Found))
		r.isLogCorrupt, r.hasAllEntries = true, false
	}
	state := r.log.State()
	r.Term, r.Commit, r.storedCommit = state.Term, min(state.Commit, r.log.LastIndex()), state.Commit
	mark := r.log.Mark()
	r.State, r.at = mark.ConfState, mark.Index
	r.Last = Position{mark.Term, mark.Index}
	r.terms, r.before = []Position{r.Last}, map[uint64]*pb.ConfState{}
	if last := r.log.LastIndex(); last > mark.Index {
		term, err := r.log.Term(last)
		if err != nil {
			return err
		}
		r.Last = Position{term, last}
	}
	if err := r.findBase(mark); err != nil {
		return err
	}
	if r.State == nil && r.isLogCorrupt && !r.hasCustomState {
		r.assumedFirst = &pb.ConfState{Voters: []uint64{r.replica}}
	}
	r.State = cmp.Or(r.State, r.assumedFirst, &pb.ConfState{})
	if r.ahead != nil {
		r.terms = []Position{r.Last}
		return nil
	}

	err := offline.EachEntry(r.log, r.log.FirstIndex(), r.Last.Index, r.scanEntry)
	if r.assumedFirst != nil {
		r.assumedLast, r.State = r.State, &pb.ConfState{}
	}
	return err
}

// findBase finds the base to which the log applies: the newest intact snapshot that leaves no gap, or an on-disk state.
func (r *reader) findBase(mark wal.Mark) error {
	covered := mark.Index <= 1
	r.catalog = new(apply.Catalog)
	for _, m := range r.store.Since(r.group, mark.Index) {
		if r.base != nil {
			break
		}
		if catalog, corruption := r.store.Check(r.group, m.Index); corruption != nil {
			r.Corruption = corruption.Error()
		} else if r.tryBase(&m.Meta) {
			r.base, r.catalog, covered = &m, catalog, true
			r.Shards, _ = catalog.Sharding()
		}
	}
	dir := diskstate.Locate(r.dir, r.group, r.log.Mark().Index)
	records, err := readRecords(dir)
	switch {
	case err != nil:
		r.Corruption = err.Error() // the node can rebuild the state from a snapshot or a complete log
	case len(records) > 0:
		at, catalog, err := apply.PositionOf(records)
		if err != nil {
			return err
		}
		shards, _ := catalog.Sharding()
		r.Shards = max(r.Shards, shards)
		before := r.ahead
		if at.Index >= mark.Index && r.tryBase(&snap.Meta{Group: r.group, Index: at.Index, Term: at.Term,
			ConfState: at.Members, Time: at.Clock}) {
			covered = true
			if r.at == at.Index { // otherwise the snapshot is newer
				r.catalog = catalog
			}
			if r.ahead != before { // entries are in the log before they are applied
				r.isLogCorrupt = true
				r.Corruption = cmp.Or(r.Corruption, fmt.Sprintf("the log is missing entry %d, which the on-disk state has applied", at.Index))
			}
		}
	default:
		if entries, err := os.ReadDir(dir); err == nil && len(entries) > 0 {
			covered, r.hasCustomState = true, true
		}
	}
	if !covered {
		r.Unusable = fmt.Sprintf("the log starts after index %d, and no intact snapshot covers that index", mark.Index)
	}
	return nil
}

// tryBase records a snapshot or an on-disk state as the base, and reports whether a node could start from it: the log
// must contain its last entry, or be older. Everything in a base was committed.
func (r *reader) tryBase(m *snap.Meta) bool {
	term, err := r.log.Term(m.Index)
	matches, at := err == nil && term == m.Term, Position{m.Term, m.Index}
	switch {
	case r.hasBase && m.Index <= r.at:
		return matches
	case matches && r.ahead == nil:
	case at.Compare(r.Last) > 0:
		r.ahead, r.Last = m, at
	default:
		return false
	}
	r.Term, r.Commit = max(r.Term, m.Term), max(r.Commit, m.Index)
	r.State, r.at, r.clock, r.hasBase = m.ConfState, m.Index, m.Time, true
	if m.Time != 0 { // zero until a command has been applied
		r.Until = time.Unix(0, m.Time).UTC()
	}
	return true
}

// scanEntry tracks the final membership, and the replicated time of the last entry known to be committed.
func (r *reader) scanEntry(e *pb.Entry) (err error) {
	index := e.GetIndex()
	if e.GetTerm() != r.terms[len(r.terms)-1].Term {
		r.terms = append(r.terms, Position{e.GetTerm(), index})
	}
	if index > r.at {
		r.updateCatalog(e)
	}
	switch {
	case index <= r.at:
	case e.GetType() != pb.EntryNormal:
		r.before[index] = r.State
		r.State, err = replica.NextConfState(r.State, e)
	case len(e.GetData()) > 0 && index <= r.Commit:
		packed, err := replica.Unpack(e.GetData())
		if err != nil {
			return err
		}
		if r.Until.IsZero() { // this is the group's first command
			if apply.OnlyActivatesFormat(packed) {
				return nil
			}
			r.Shards = max(r.Shards, apply.ShardsOfEntry(packed))
		}
		if at := time.Unix(0, max(r.clock, packed.Clock)).UTC(); at.After(r.Until) {
			r.Until = at
		}
	}
	return err
}
