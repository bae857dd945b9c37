package main

import (
	"reflect"
	"testing"

	"github.com/hashicorp/raft"
)

// A snapshot has the state at the time of Snapshot, even if Apply runs before Persist.
func TestSnapshotExcludesLaterVotes(t *testing.T) {
	t.Run("numbers", func(t *testing.T) {
		testSnapshot(t, false, &fsmTally{nameOf(0): 1, nameOf(1): 2})
	})
	t.Run("pointers", func(t *testing.T) {
		testSnapshot(t, true, &fsmElection{nameOf(0): {1, []int{1, 0, 0, 0}}, nameOf(1): {2, []int{1, 1, 0, 0}}})
	})
}

func testSnapshot(t *testing.T, hasPointers bool, want fsmState) {
	original := newFSM(hasPointers)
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

	restored := newFSM(hasPointers)
	restored.state.vote("stale")
	if err := restored.Restore(source); err != nil || !reflect.DeepEqual(restored.state, want) {
		t.Errorf("Restore() = %v with the state %v, want %v", err, restored.state, want)
	}
}
