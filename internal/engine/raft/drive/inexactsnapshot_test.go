package drive

import (
	"bytes"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/snap"
)

// leveledState has the format level that the test sets.
type leveledState struct {
	ReplicatedState
	level rollout.Format
}

func (s *leveledState) Format() rollout.Format { return s.level }

// newInexactMember returns a follower below level 14, whose snapshots need no permit.
func newInexactMember(t *testing.T) (*testMember, *leveledState) {
	c := newTestMember(t)
	state := &leveledState{c.Applier.state, rollout.Format06}
	c.Applier.state = state
	c.expectPause(1, 0)
	c.follow()
	return c, state
}

func TestActivationReplacesAnInexactSnapshot(t *testing.T) {
	for name, test := range map[string]struct {
		entries        int
		hasUserRestore bool
		want           int
	}{
		"a snapshot":         {10, false, 2},
		"no snapshot":        {1, false, 0},
		"the user's Restore": {10, true, 1},
	} {
		c, state := newInexactMember(t)
		c.HasUserRestore = test.hasUserRestore
		c.apply(test.entries)
		c.apply(1)

		state.level = rollout.Format14
		c.apply(1)
		c.apply(1)
		if got := len(c.store.list); got != test.want {
			t.Errorf("%s: %d snapshots were written, want %d", name, got, test.want)
		}
	}
}

func TestActivationReplacesALoadedSnapshotWithAPermit(t *testing.T) {
	c, state := newInexactMember(t)
	c.expectPause(0, 0)
	members := &pb.ConfState{Voters: []uint64{1, 2, 3}}
	source := apply.New(noopMachine{})
	source.Init(apply.Position{Index: 7, Term: 1, Members: members}, nil)
	var content bytes.Buffer
	if err := source.Snapshot(&content); err != nil {
		t.Fatal(err)
	}
	c.Snapshots.Store = streamStore{Reader: &content, meta: snap.Meta{Group: 1, Index: 7, Term: 1, ConfState: members}}
	if err := c.Applier.loadSnapshot(7); err != nil {
		t.Fatal(err)
	}
	c.Snapshots.Store = c.store

	state.level = rollout.Format14
	c.apply(1)
	c.tick(2)
	if !c.requestedPermit() || len(c.store.list) != 0 {
		t.Fatalf("want a permit request and no snapshot; got %d snapshots", len(c.store.list))
	}
	if !c.blocking.demand.isRequested {
		t.Error("as a leader, the member would wait for the log to grow")
	}

	for range 2 * c.Node.ElectionTicks {
		c.follow()
		c.HandlePermitMessage(2, PermitMessage{Kind: permitGrant, Term: 5})
		c.tick(1)
	}
	if len(c.store.list) != 1 {
		t.Errorf("%d snapshots were written, want 1", len(c.store.list))
	}
}
