package drive

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/wal"
)

// storage is what raft reads: the group's log, and its snapshots. Raft calls it on the event loop only.
//
// Raft panics on every error but that an entry was compacted or is not there yet, and that a snapshot is still to be
// made. Only Entries and Snapshot read the disk.
type storage struct {
	*wal.Group
	driver *Driver
	// The state raft begins with.
	hardState wal.State
	confState *pb.ConfState
}

var _ raft.Storage = (*storage)(nil)

// InitialState returns the state of the log at the start of this life.
func (s *storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	return &pb.HardState{Term: new(s.hardState.Term), Vote: new(s.hardState.Vote),
		Commit: new(s.hardState.Commit)}, s.confState, nil
}

// FirstIndex returns the index of the first entry in the log.
func (s *storage) FirstIndex() (uint64, error) { return s.Group.FirstIndex(), nil }

// LastIndex returns the index of the last entry in the log.
func (s *storage) LastIndex() (uint64, error) { return s.Group.LastIndex(), nil }

// Entries returns entries of the log from lo on, and stops in front of one that cannot be read. If that is the first one
// it counts as compacted once it is applied here: a follower that needs it is sent a snapshot, which also takes the
// place of the damaged part of this log. An entry that is still to be applied has no substitute here, so raft gets the
// error, and the group stops: the next start of the node finds the damage and has it repaired by the other members.
func (s *storage) Entries(lo, hi, maxBytes uint64) ([]*pb.Entry, error) {
	if core := s.driver.core; core != nil && core.LooksForChanges() {
		return s.kinds(lo, hi), nil
	}
	entries, err := s.Group.Entries(lo, hi, maxBytes)
	if !unreadable(err) {
		return entries, err
	}
	// Once more, because the fault may have been in the reading, and one by one.
	g := s.driver.Group
	entries = nil
	for next, bytes := lo, uint64(0); next < hi && bytes < maxBytes; next++ {
		one, err := s.Group.Entries(next, next+1, maxBytes)
		switch {
		case err == nil:
			entries = append(entries, one...)
			bytes += uint64(len(one[0].GetData()))
			continue
		case len(entries) > 0:
			return entries, nil
		case !unreadable(err):
			return nil, err
		case next > g.Applier.Applied():
			return nil, fmt.Errorf("entry %d is to be applied and %w; when this node is started again it fetches the "+
				"entry from the other members: %w", next, errUnreadable, err)
		}
		g.Log.Error("entry cannot be read: a snapshot takes its place", "index", next, "err", err)
		g.Shell.Emit(Event{Kind: DamageFound, Index: next, Detail: err.Error()})
		g.GiveUpLog()
		return nil, raft.ErrCompacted
	}
	return entries, nil
}

// ordinary has placeholders for entries that do not change the membership.
var ordinary = slices.Repeat([]*pb.Entry{{}}, 1024)

// kinds returns placeholders for the entries from lo on, which have the right type and no content. After a start there may
// be many entries to apply, and reading them from the disk before each election would be slow.
//
// A compacted entry is already applied here, but raft does not know that yet. It counts as a membership change, so raft
// postpones the election.
func (s *storage) kinds(lo, hi uint64) []*pb.Entry {
	hi = min(hi, lo+uint64(len(ordinary)))
	change := s.NextChange(lo, hi)
	if change == lo {
		return []*pb.Entry{{Index: &lo, Type: pb.EntryConfChangeV2.Enum()}}
	}
	n := change - lo
	return ordinary[:n:n] // raft may append to it
}

// unreadable reports whether an error of the log is one of the disk.
func unreadable(err error) bool {
	return err != nil && !errors.Is(err, raft.ErrCompacted) && !errors.Is(err, raft.ErrUnavailable) &&
		!errors.Is(err, wal.ErrClosed)
}

// errUnreadable is why a group stops that cannot read what it has to apply.
var errUnreadable = errors.New("cannot be read")

// Snapshot returns the manifest of the newest snapshot, or of an older one whose transfer broke.
func (s *storage) Snapshot() (*pb.Snapshot, error) {
	if unfinished := s.driver.resumableSnapshot(); unfinished != nil {
		return unfinished, nil
	}
	snapshot, err := s.driver.SnapshotForPeers()
	if err != nil && !errors.Is(err, raft.ErrSnapshotTemporarilyUnavailable) {
		s.driver.Log.Error("snapshot cannot be sent", "err", err)
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return snapshot, err
}
