package statestore

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/check/divergence"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/test/fsynctest"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
)

// openMaps returns the Store of group 1 in the data directory dir, whose machine keeps its Maps on disk.
func openMaps(t *testing.T, dir string) *Maps {
	t.Helper()
	type state struct{ Items statemachine.Map[int, int] }
	count := statemachine.Read("count", func(s *state, _ bool) (int, error) { return s.Items.Len(), nil })
	inner, err := statemachine.NewMachine(func() *state { return new(state) }, count)
	if err != nil {
		t.Fatal(err)
	}
	machine, err := diskstate.New(inner, diskstate.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}

	group := &drive.Group{ID: 1}
	store := &Store{group: group, state: apply.New(adapter.New(machine)), machine: new(divergence.Machine), dir: datadir.StatePath(dir, 1)}
	t.Cleanup(func() { _ = store.Close() })
	if _, err := store.Open(); err != nil {
		t.Fatal(err)
	}

	maps := &Maps{Store: store, manager: &Manager{Dir: dir}, maps: machine}
	group.DiskState = maps
	return maps
}

// unopenable is an on-disk state machine whose Open fails.
type unopenable struct{ closeRecorder }

func (*unopenable) Open(string) ([]statemachine.Record, error) { return nil, errors.ErrUnsupported }

// A killed process may have left its last commit in the page cache.
func TestOpenFsyncsExistingFiles(t *testing.T) {
	fsynctest.Run(t, func() {
		s := Store{state: apply.New(adapter.New(new(unopenable))), machine: new(divergence.Machine), dir: t.TempDir()}
		if err := os.WriteFile(filepath.Join(s.dir, "file"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		fsynctest.Record(t, s.dir, func() error {
			if _, err := s.Open(); err == nil {
				return errors.New("the machine was not opened")
			}
			return nil
		}).WantSynced("file", ".")
	})
}

func TestReceivedStateIsDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		dir := t.TempDir()
		leader, follower := openMaps(t, t.TempDir()), openMaps(t, dir)
		leader.state.Init(apply.Position{Index: 5, Term: 1, Members: &raftpb.ConfState{Voters: []uint64{1}}}, nil)
		if err := leader.state.Commit(); err != nil {
			t.Fatal(err)
		}

		receive := func(_ []statemachine.Record, size int64, file io.Reader) error {
			return Receive(t.Context(), follower.group, 1, snap.Manifest{Meta: snap.Meta{Index: 5, Term: 1}, Size: size}, file)
		}
		calls := fsynctest.Record(t, dir, func() error { return leader.maps.SendFile(t.Context(), receive) })
		calls.Before("rename state/received/1-5").WantSynced("state/received/1-0", "state/received/1-0/maps.db")
		calls.WantSynced("state/received")
	})
}
