package wal

import "go.etcd.io/raft/v3/raftpb"

// State is the hard state of a raft group.
type State struct{ Term, Vote, Commit uint64 }

// merge combines two states that a group had, when their order is unknown.
func (s State) merge(other State) State {
	if other.Term > s.Term || other.Term == s.Term && s.Vote == 0 {
		s.Term, s.Vote = other.Term, other.Vote
	}
	s.Commit = max(s.Commit, other.Commit)
	return s
}

// Mark is a group's compaction point, similar to raftpb.SnapshotMetadata. A snapshot covers all entries up to Index,
// and the log starts at Index+1.
type Mark struct {
	Index, Term uint64
	// ConfState is the membership from the most recent Update.Mark. Compact advances Index and Term but does not update
	// ConfState. The log retains the pointer, so the caller must not modify the value.
	ConfState *raftpb.ConfState
}

// Update is the part of one group's raft.Ready that must be persisted. It is written atomically.
type Update struct {
	Group uint64
	// State replaces the hard state; nil leaves it unchanged. The term must not decrease, and a vote other than 0 must
	// not change within its term.
	State *State
	// Mark, if not nil, discards the group's entries and restarts its log at Mark.Index+1. Set it when installing a
	// snapshot or creating a group. It is applied before Entries.
	Mark *Mark
	// Entries must be contiguous, and must start between the group's FirstIndex and LastIndex+1. Appending at index i
	// discards all existing entries from i on. The log retains the entries without copying them, so the caller must not
	// modify them or their data afterwards.
	Entries []*raftpb.Entry
}
