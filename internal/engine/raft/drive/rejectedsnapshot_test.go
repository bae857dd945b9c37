package drive

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/snap"
)

// streamStore is a store whose only snapshot is read from a stream.
type streamStore struct {
	noSnapshots
	io.Reader
	meta snap.Meta
}

func (s streamStore) Load(uint64) (SnapshotReader, error) { return s, nil }
func (s streamStore) Meta() snap.Meta                     { return s.meta }
func (s streamStore) Close() error                        { return nil }

// rejectingMachine rejects every snapshot without reading it.
type rejectingMachine struct{ noopMachine }

func (rejectingMachine) Restore(io.Reader) error { return errors.New("rejected") }

func TestOnlyErrorsOfTheUserRestoreAreRecorded(t *testing.T) {
	members := &pb.ConfState{Voters: []uint64{1}}
	source := apply.New(noopMachine{})
	source.Init(apply.Position{Index: 7, Term: 1, Members: members}, nil)
	var buffer bytes.Buffer
	if err := source.Snapshot(&buffer); err != nil {
		t.Fatal(err)
	}
	intact := buffer.Bytes()

	for name, test := range map[string]struct {
		stream               io.Reader
		hasUserRestore, want bool
	}{
		"an intact snapshot":   {bytes.NewReader(intact), true, true},
		"Connect's decoder":    {bytes.NewReader(intact), false, false},
		"a later format":       {bytes.NewReader([]byte{200}), true, false},
		"a truncated preamble": {bytes.NewReader(intact[:len(intact)-1]), true, false},
		"a read error":         {io.MultiReader(bytes.NewReader(intact), iotest.ErrReader(errors.New("bad sector"))), true, false},
	} {
		_, d := newFake(t, 1)
		d.Applier.state, d.HasUserRestore = apply.New(rejectingMachine{}), test.hasUserRestore
		d.Snapshots.Store = streamStore{Reader: test.stream, meta: snap.Meta{Group: 1, Index: 7, Term: 1, ConfState: members}}

		err := d.Applier.loadSnapshot(7)
		recorded := d.Snapshots.Rejection.Load()
		if err == nil || errors.As(err, new(Rejection)) != test.want || (recorded != nil) != test.want {
			t.Errorf("%s: loadSnapshot = %v, Rejection = %v; want an error, recorded = %t", name, err, recorded, test.want)
		}
	}
}

func TestRejectionLastsUntilTheNewestRejectedSnapshotIsLoaded(t *testing.T) {
	_, d := newFake(t, 1)
	d.HasUserRestore = true
	rejected := errors.New("rejected")

	for _, step := range []struct {
		index     uint64
		err, want error
	}{{30, rejected, rejected}, {10, rejected, rejected}, {20, nil, rejected}, {30, nil, nil}} {
		_ = d.Snapshots.recordRestore(step.index, step.err)
		if got := d.Snapshots.Rejection.Load().(Rejection).Err; !errors.Is(got, step.want) {
			t.Errorf("after snapshot %d: the recorded error is %v, want %v", step.index, got, step.want)
		}
	}
}

func TestFallbackIsRetainedUnlessTheDiskIsShort(t *testing.T) {
	for _, hasUserRestore := range []bool{true, false} {
		_, d := newFake(t, 1)
		d.HasUserRestore = hasUserRestore
		s, rejected := &d.Snapshots, errors.New("rejected")
		_ = s.recordRestore(30, rejected)
		_ = s.recordRestore(20, nil)
		if got := s.retainedFallback(); got != 20 || !errors.Is(s.Rejection.Load().(Rejection), rejected) {
			t.Errorf("the fallback is %d and the rejection %v, want 20 and the error", got, s.Rejection.Load())
		}

		d.Node.Disk.SetShortage(Tight)
		if got := s.retainedFallback(); got != 0 {
			t.Errorf("on a short disk, the fallback is %d, want none", got)
		}
	}
}
