package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

const (
	logDir   = "wal"
	snapDir  = "snap"
	stateDir = "state"

	entryBytes = 4 << 20 // read batch size
)

// ErrNoLog is returned for a node's data directory whose log was never initialized or is completely lost. There is nothing to
// recover.
var ErrNoLog = errors.New("the log was never initialized or is completely lost")

// Read inspects a stopped node's data directory without modifying it. It returns [wal.ErrLocked] if the node is running, and
// [ErrNoLog] if there is no log.
func Read(dir string) (*Survivor, error) {
	s, err := read(dir)
	for _, archived := range []string{filepath.Join(dir, logDir+".ended"), filepath.Join(dir, logDir, "ended")} {
		switch {
		case isMissing(archived):
		case err == nil:
			s.Ended = archived
		case !errors.Is(err, wal.ErrLocked):
			err = fmt.Errorf("%w; the node archived its previous log in %s: to use that log, move it back to %s", err, archived,
				filepath.Join(dir, logDir))
		}
	}
	return s, err
}

func read(dir string) (*Survivor, error) {
	s := &Survivor{Dir: dir, Groups: map[uint64]*Group{}}
	if isMissing(filepath.Join(dir, logDir)) && !isMissing(filepath.Join(dir, snapDir)) {
		return nil, fmt.Errorf("%s: %w", dir, ErrNoLog)
	}
	if _, err := os.Stat(filepath.Join(dir, logDir)); err != nil {
		return nil, fmt.Errorf("%s is not a data directory: no write-ahead log found: %w", dir, err)
	}
	var err error
	if s.Generation, err = generation.Before(dir); err != nil {
		return nil, err
	}
	if _, err := generation.Read(dir); errors.Is(err, generation.ErrUnfinished) {
		s.Interrupted = true
	}
	err = viewStopped(dir, func(id wal.Identity, groups map[uint64]*wal.Group, store snapshots) error {
		if id == (wal.Identity{}) {
			return fmt.Errorf("%s: %w", dir, ErrNoLog)
		}
		s.ID, s.ReplicaID, s.Incarnation, s.Cluster = replicaid.Member(id.NodeID), id.NodeID, id.Incarnation, id.ClusterID
		s.Origin = generation.ReadOrigin(vfs.OS{}, filepath.Join(dir, logDir), id.Incarnation)
		record, _, err := readRecord(filepath.Join(dir, logDir), s.Generation)
		if err != nil {
			return err
		}
		for group, log := range groups {
			if _, isEvicted := record.Tombstones[group]; isEvicted { // its files may be partly deleted
				continue
			}
			r := &reader{dir: dir, group: group, log: log, store: store}
			if err := r.read(); err != nil {
				return fmt.Errorf("%s: group %d: %w", dir, group, err)
			}
			s.Groups[group] = &r.Group
		}
		return nil
	})
	if err == nil && len(s.Groups) > 0 {
		s.UUID, err = ReadUUID(filepath.Join(dir, logDir), s.Cluster, s.Generation)
	}
	return s, err
}

// viewStopped calls view with read-only access to the logs and snapshots of a stopped node.
func viewStopped(dir string, view func(wal.Identity, map[uint64]*wal.Group, snapshots) error) error {
	store, err := readSnapshots(dir)
	if err != nil {
		return err
	}
	o := wal.InspectOptions{FS: vfs.OS{}, Dir: filepath.Join(dir, logDir)}
	err = wal.ViewStopped(o, store.ends, func(id wal.Identity, logs map[uint64]*wal.Group) error { return view(id, logs, store) })
	return errors.Join(err, store.close())
}

// ReadUUID returns the cluster UUID of a non-empty log in a data directory of generation g. It returns "" if both superblocks
// are lost.
func ReadUUID(walDir, cluster string, g generation.ID) (string, error) {
	record, ok, err := readRecord(walDir, g)
	if !ok || err != nil || record.UUID != "" {
		return record.UUID, err
	}
	return clusterid.Derive(cluster, g).UUID, nil
}

// readRecord returns the record in the superblocks of a log. ok is false if both are lost.
func readRecord(walDir string, g generation.ID) (record clusterid.Record, ok bool, err error) {
	metadata, ok, err := wal.ReadMetadata(wal.InspectOptions{Dir: walDir})
	if ok {
		record, err = clusterid.Decode(metadata, g)
	}
	return record, ok, err
}

// snapshots wraps a data directory's snapshot store, which is nil if the snapshot directory does not exist.
type snapshots struct{ store *snap.Store }

// openSnapshots opens the snapshots, and creates their directory if it is missing, as a node would.
func openSnapshots(dir string) (snapshots, error) {
	store, err := snap.Open(filepath.Join(dir, snapDir), snap.Options{})
	return snapshots{store}, err
}

// readSnapshots opens the snapshots without creating anything.
func readSnapshots(dir string) (snapshots, error) {
	if _, err := os.Stat(filepath.Join(dir, snapDir)); errors.Is(err, fs.ErrNotExist) {
		return snapshots{}, nil
	}
	return openSnapshots(dir)
}

func (s snapshots) close() error {
	if s.store == nil {
		return nil
	}
	return s.store.Close()
}

// list returns a group's snapshots, newest first.
func (s snapshots) list(group uint64) []snap.Manifest {
	if s.store == nil {
		return nil
	}
	return s.store.List(group)
}

// ends returns the positions of a group's intact snapshots. Entries that a snapshot covers do not count as lost.
func (s snapshots) ends(group uint64) (ends []wal.Mark) {
	for _, m := range s.list(group) {
		if _, err := s.check(group, m.Index); err == nil {
			ends = append(ends, wal.Mark{Index: m.Index, Term: m.Term, ConfState: m.ConfState})
		}
	}
	return ends
}

// check verifies a snapshot, and returns the number of shards in its catalog.
func (s snapshots) check(group, index uint64) (shards int, err error) {
	opened, err := s.store.Load(group, index)
	if err != nil {
		return 0, err
	}
	if catalog, err := apply.ReadCatalog(opened); err == nil { // an unknown format is not corruption
		shards, _ = catalog.Sharding()
	}
	return shards, opened.Close()
}

// reader reads one group.
type reader struct {
	Group
	dir     string
	group   uint64
	log     *wal.Group
	store   snapshots
	at      uint64 // index of the base
	hasBase bool   // whether State comes from a snapshot or an on-disk state
	clock   int64  // replicated time of the base
}

func (r *reader) read() error {
	state := r.log.State()
	r.Term, r.Commit, r.storedCommit = state.Term, min(state.Commit, r.log.LastIndex()), state.Commit
	if d := r.log.Corruption(); d != nil {
		r.Corruption = d.Error()
	}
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
	if r.State == nil {
		r.State = &pb.ConfState{}
	}
	if r.ahead != nil {
		r.terms = []Position{r.Last}
		return nil
	}
	return r.eachEntry(r.log.FirstIndex(), r.scanEntry)
}

// findBase finds the base to which the log applies: the newest intact snapshot that leaves no gap, or an on-disk state.
func (r *reader) findBase(mark wal.Mark) error {
	covered := mark.Index <= 1
	for _, m := range r.store.list(r.group) {
		if m.Index < mark.Index || r.base != nil {
			break
		}
		if shards, corruption := r.store.check(r.group, m.Index); corruption != nil {
			r.Corruption = corruption.Error()
		} else if r.tryBase(&m.Meta) {
			r.base, r.Shards, covered = &m, shards, true
		}
	}
	dir := filepath.Join(r.dir, stateDir, strconv.FormatUint(r.group, 10))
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
			if r.ahead != before { // entries are in the log before they are applied
				r.Corruption = cmp.Or(r.Corruption, fmt.Sprintf("the log is missing entry %d, which the on-disk state has applied", at.Index))
			}
		}
	default:
		if entries, err := os.ReadDir(dir); err == nil && len(entries) > 0 {
			covered = true // a custom state format, which only the service can read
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

// eachEntry calls visit for the entries from the index first to the end of the log.
func (r *reader) eachEntry(first uint64, visit func(*pb.Entry) error) error {
	for next := first; next <= r.Last.Index; {
		entries, err := r.log.Entries(next, r.Last.Index+1, entryBytes)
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

// scanEntry tracks the final membership, and the replicated time of the last entry known to be committed.
func (r *reader) scanEntry(e *pb.Entry) (err error) {
	index := e.GetIndex()
	if e.GetTerm() != r.terms[len(r.terms)-1].Term {
		r.terms = append(r.terms, Position{e.GetTerm(), index})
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
			r.Shards = max(r.Shards, apply.ShardsOfEntry(packed))
		}
		if at := time.Unix(0, max(r.clock, packed.Clock)).UTC(); at.After(r.Until) {
			r.Until = at
		}
	}
	return err
}
