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

// Mark is a group's compaction point: its log begins after Index. A snapshot covers everything up to Index.
type Mark struct {
	Index, Term uint64
	// ConfState is the membership of the last mark that was given to Append. Compact advances Index and Term
	// but leaves ConfState alone. The log keeps the pointer, so the caller must not modify it.
	ConfState *raftpb.ConfState
}

// Update is what one Ready of one group has to persist. It becomes one frame, so it is atomic.
type Update struct {
	Group uint64
	// State replaces the hard state; nil leaves it unchanged. The term must not go back, and a vote other than
	// 0 must not change within its term.
	State *State
	// Mark, if not nil, empties the log of the group and lets it begin after the mark: a
	// snapshot that was installed, or the beginning of a new group. Entries come after it.
	Mark *Mark
	// Entries are contiguous. An entry at index i discards all existing entries from i on. The first index is
	// above the mark and at most one above the last index of the log. The log keeps the pointers and writes
	// large data without copying it, so the caller must not modify the entries or their data from the call on.
	Entries []*raftpb.Entry
}
