package main

import (
	"maps"
	"testing"

	"github.com/hashicorp/raft"
)

// A snapshot has the state at the time of Snapshot, even if Apply runs before Persist.
func TestSnapshotExcludesLaterVotes(t *testing.T) {
	original := &fsm{votes: map[string]int{}}
	original.Apply(&raft.Log{Data: encodeFill(keyRange{0, 2})})
	original.Apply(&raft.Log{Data: encodeVote(nameOf(1))})
	snapshot, err := original.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	original.Apply(&raft.Log{Data: encodeVote(nameOf(0))})

	store := raft.NewInmemSnapshotStore()
	sink, err := store.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := snapshot.Persist(sink); err != nil {
		t.Fatal(err)
	}
	_, source, err := store.Open(sink.ID())
	if err != nil {
		t.Fatal(err)
	}

	restored := &fsm{votes: map[string]int{"stale": 1}}
	err = restored.Restore(source)
	if want := map[string]int{nameOf(0): 1, nameOf(1): 2}; err != nil || !maps.Equal(restored.votes, want) {
		t.Errorf("Restore() = %v with the state %v, want %v", err, restored.votes, want)
	}
}
