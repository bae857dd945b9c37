package replay

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/wal"
)

// statelessMachine is a state machine without a state.
type statelessMachine struct{}

func (statelessMachine) Apply(statemachine.Meta, []byte) ([]byte, error) { return nil, nil }
func (statelessMachine) Query([]byte) ([]byte, error)                    { return nil, nil }
func (statelessMachine) Snapshot(io.Writer) error                        { return nil }
func (statelessMachine) Restore(io.Reader) error                         { return nil }

// writeLog writes a log with the committed entries 2 to last. Each contains its index as text.
func writeLog(t *testing.T, dir string, last uint64) {
	t.Helper()
	log, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(dir, "wal"), SegmentBytes: 64 << 10,
		Identity: wal.Identity{ClusterID: "test", NodeID: 1}})
	if err != nil {
		t.Fatal(err)
	}
	u := wal.Update{Group: 1, State: &wal.State{Term: 1, Commit: last}, Mark: &wal.Mark{Index: 1, Term: 1,
		ConfState: &pb.ConfState{Voters: []uint64{1}}}}
	for index := uint64(2); index <= last; index++ {
		data := binary.LittleEndian.AppendUint32(append([]byte{2}, make([]byte, 8)...), 0) // an entry without commands
		u.Entries = []*pb.Entry{{Index: &index, Term: new(uint64(1)), Data: fmt.Appendf(data, "entry %d.", index)}}
		if err := log.Append([]wal.Update{u}, true); err != nil {
			t.Fatal(err)
		}
		u.Mark = nil
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
}

// Without a target index, the replay stops before the first corrupt entry and reports the corruption.
func TestReplayReportsCorruption(t *testing.T) {
	dir := t.TempDir()
	writeLog(t, dir, 9)
	intact, err := Run(Options{Dir: dir, Group: 1, Machine: statelessMachine{}})
	if err != nil || intact.Index != 9 || intact.Corruption != nil {
		t.Fatalf("replay of an intact log = %+v, %v, want index 9 and no corruption", intact, err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, bytes.Replace(b, []byte("entry 6."), []byte("entry 7."), 1), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	corrupted, err := Run(Options{Dir: dir, Group: 1, Machine: statelessMachine{}})
	if err != nil || corrupted.Index != 5 || corrupted.Corruption == nil {
		t.Errorf("replay with entry 6 corrupted = %+v, %v, want index 5 and the corruption", corrupted, err)
	}
	if _, err := Run(Options{Dir: dir, Group: 1, To: 6, Machine: statelessMachine{}}); err == nil {
		t.Error("a corrupt entry was applied")
	}
}

// Like a node, a replay falls back to the previous snapshot if the newest is corrupt.
func TestReplayFallsBackToOlderSnapshot(t *testing.T) {
	dir := t.TempDir()
	writeLog(t, dir, 9)
	store, err := snap.Open(filepath.Join(dir, "snap"), snap.Options{})
	if err != nil {
		t.Fatal(err)
	}
	members := &pb.ConfState{Voters: []uint64{1}}
	for _, index := range []uint64{4, 7} {
		stage := apply.New(adapter.New(statelessMachine{}))
		stage.Init(apply.Position{Index: index, Term: 1, Members: members}, nil)
		w, err := store.Create(snap.Meta{Group: 1, Index: index, Term: 1, ConfState: members})
		if err == nil {
			err = stage.Snapshot(w)
		}
		if err == nil {
			_, err = w.Write(make([]byte, 1<<20))
		}
		if err == nil {
			_, err = w.Commit()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []uint64{7, 4} {
		state, err := Run(Options{Dir: dir, Group: 1, Machine: statelessMachine{}})
		if err != nil || state.Index != 9 || state.Snapshot != want {
			t.Errorf("replayed to %+v, %v, want index 9 from snapshot %d", state, err, want)
		}
		files, err := filepath.Glob(filepath.Join(dir, "snap", "*.snap"))
		if err != nil {
			t.Fatal(err)
		}
		newest := files[len(files)-1]
		b, err := os.ReadFile(newest)
		if err != nil {
			t.Fatal(err)
		}
		b[len(b)/2] ^= 1
		if err := os.WriteFile(newest, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
