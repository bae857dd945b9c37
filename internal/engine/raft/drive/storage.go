package drive

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/wal"
)

// storage is what raft reads: the log and the snapshots of a group. Raft calls it on the event loop only. Its method Snapshot
// is in snapshotsend.go.
//
// Raft panics on every error except ErrCompacted, ErrUnavailable and ErrSnapshotTemporarilyUnavailable. Only Entries reads the
// disk.
type storage struct {
	*wal.Group
	driver *Driver
	// The state raft begins with.
	hardState wal.State
	confState *pb.ConfState
}

var _ raft.Storage = (*storage)(nil)

// InitialState returns the state that the log had when the group started.
func (s *storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	return &pb.HardState{Term: new(s.hardState.Term), Vote: new(s.hardState.Vote),
		Commit: new(s.hardState.Commit)}, s.confState, nil
}

// FirstIndex returns the index of the first entry in the log.
func (s *storage) FirstIndex() (uint64, error) { return s.Group.FirstIndex(), nil }

// LastIndex returns the index of the last entry in the log.
func (s *storage) LastIndex() (uint64, error) { return s.Group.LastIndex(), nil }

// Entries returns entries of the log from lo on, and stops before an entry that cannot be read. If the very first entry cannot
// be read, there are two cases.
//
// An applied entry counts as compacted. A follower that needs it is sent a snapshot, which also replaces the corrupt part of
// this log.
//
// An entry that is not applied yet has no substitute here. Raft gets the error and the group stops. The next start of the node
// finds the corruption and fetches the entry from the other members.
func (s *storage) Entries(lo, hi, maxBytes uint64) ([]*pb.Entry, error) {
	if core := s.driver.core; core != nil && core.IsScanningForConfChanges() {
		return s.placeholders(lo, hi), nil
	}
	entries, err := s.Group.Entries(lo, hi, maxBytes)
	if !unreadable(err) {
		return entries, err
	}
	// Read again, entry by entry: the error may be transient, or concern a later entry.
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
			return nil, fmt.Errorf("entry %d is committed but %w; restart this node to fetch the "+
				"entry from the other members: %w", next, errUnreadable, err)
		}
		g.Logger.Error("failed to read applied log entry; compacting the log to discard it", "index", next, "error", err)
		g.Observer.Emit(Notification{Kind: CorruptionFound, Index: next, Detail: err.Error()})
		g.Snapshots.CompactUnreadableLog()
		return nil, raft.ErrCompacted
	}
	return entries, nil
}

// normalPlaceholders has placeholders for entries that do not change the membership.
var normalPlaceholders = slices.Repeat([]*pb.Entry{{}}, 1024)

// placeholders returns placeholders for the entries from lo on, which have the right type and no content. After a start there may
// be many entries to apply, and reading them from the disk before each election would be slow.
//
// A compacted entry is already applied here, but raft does not know that yet. It counts as a membership change, so raft
// postpones the election.
func (s *storage) placeholders(lo, hi uint64) []*pb.Entry {
	hi = min(hi, lo+uint64(len(normalPlaceholders)))
	change := s.NextConfChange(lo, hi)
	if change == lo {
		return []*pb.Entry{{Index: &lo, Type: pb.EntryConfChangeV2.Enum()}}
	}
	n := change - lo
	return normalPlaceholders[:n:n] // raft may append to it
}

// unreadable reports whether an error of the log comes from the disk.
func unreadable(err error) bool {
	return err != nil && !errors.Is(err, raft.ErrCompacted) && !errors.Is(err, raft.ErrUnavailable) &&
		!errors.Is(err, wal.ErrClosed)
}

// errUnreadable is why a group stops when it cannot read an entry that it has to apply.
var errUnreadable = errors.New("cannot be read")
