package drive

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/wal"
)

// aheadStage is a stage whose state was committed at index 9.
type aheadStage struct {
	ReplicatedState
	term uint64
}

func (s aheadStage) Position() apply.Position {
	return apply.Position{Index: 9, Term: s.term, Members: &pb.ConfState{Voters: []uint64{1, 2, 3}}}
}

func (s aheadStage) Index() uint64 { return s.Position().Index }
func (s aheadStage) Membership() *apply.Membership {
	return &apply.Membership{ConfState: s.Position().Members}
}
func (aheadStage) Open() (bool, error) { return true, nil }
func (aheadStage) Replace() error      { return nil }
func (aheadStage) Commit() error       { return nil }

// putAhead gives a group that has not started a state that was committed at index 9.
func putAhead(d *Driver) {
	stage := aheadStage{d.Applier.state, 1}
	d.Applier.state, d.DiskState = stage, stage
}

// An entry is in the log before it is applied, so a state that is ahead shows that the log has lost its tail. Filling a hole
// would not make that log whole.
func TestStateAheadOfTheLogRetiresTheReplica(t *testing.T) {
	for name, damaged := range map[string]uint64{"the log looks whole": 0, "it has a hole too": 4} {
		t.Run(name, func(t *testing.T) {
			f, d := newDamaged(t, damaged)
			putAhead(d)
			if got := startAsking(f, d).wait(1); got != isRetired {
				t.Errorf("%s, want: %s", got, isRetired)
			}
		})
	}
}

// A new replica has no log of the group yet. The state of the replica before holds only what was committed, so the group begins with it.
func TestNewReplicaBeginsWithTheStateOfTheOneBefore(t *testing.T) {
	f, d := newReplica(t, newDisk, 1, 2, 3)
	putAhead(d)
	if asks, err := d.Start(); asks || err != nil || d.Node.Retirement() != nil {
		t.Fatalf("asks %t, %v; the replica is retired: %v", asks, err, d.Node.Retirement())
	}
	if mark := d.RaftLog().Mark(); mark.Index != 9 || d.Applier.Applied() != 9 {
		t.Errorf("the log begins after %d and %d is applied, want 9 (%v)", mark.Index, d.Applier.Applied(), f.told())
	}
}

// slowStage takes a while to begin.
type slowStage struct {
	ReplicatedState
	meanwhile func()
}

func (s slowStage) Init(at apply.Position, members []apply.Member) {
	s.meanwhile()
	s.ReplicatedState.Init(at, members)
}

// Many groups begin at a time. One may find that the log has lost its tail while another one restores its state. It is too late
// to hold that one back, so the node stops.
func TestLossFoundWhileAGroupBeginsStopsTheNode(t *testing.T) {
	f, d := newDamaged(t, 0)
	d.Applier.state = slowStage{d.Applier.state, func() { _ = d.Node.Retire(2, errLost) }}
	f.fails = true
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	if f.fails {
		t.Error("the node goes on with a group that may vote and has lost the end of its log")
	}
}

// aloneStage is an aheadStage of a group with one member.
type aloneStage struct{ aheadStage }

func (s aloneStage) Position() apply.Position {
	at := s.aheadStage.Position()
	at.Members = &pb.ConfState{Voters: []uint64{1}}
	return at
}

// A group that has lost the end of its log and has no other members never begins. The groups share the log, so the replica is retired if
// another group may have members. A node without peers has nobody to take a new log from.
func TestLostEndOfAGroupWithOneMember(t *testing.T) {
	for _, namesOthers := range []bool{false, true} {
		_, d := newFake(t, 1)
		d.Node.HasConfiguredPeers = namesOthers
		stage := aloneStage{aheadStage{d.Applier.state, 1}}
		d.Applier.state, d.DiskState = stage, stage
		if _, err := d.Start(); err == nil {
			t.Error("the group begins without its log")
		}
		if over := d.Node.Retirement() != nil; over != namesOthers {
			t.Errorf("the options name other nodes: %t; the replica is retired: %t", namesOthers, over)
		}
	}
}

func openLog(t *testing.T, o wal.Options) *wal.Log {
	t.Helper()
	l, err := wal.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// spoil flips a bit in the frame of an entry.
func spoil(t *testing.T, o wal.Options, index uint64) {
	t.Helper()
	_, err := wal.Inspect(wal.InspectOptions{FS: o.FS, Dir: o.Dir, Visit: func(frame *wal.Frame) error {
		if frame.FirstIndex != index {
			return nil
		}
		file, err := o.FS.OpenFile(filepath.Join(o.Dir, frame.File), os.O_RDWR)
		if err != nil {
			return err
		}
		b, at := make([]byte, 1), frame.Offset+112
		if _, err = file.ReadAt(b, at); err == nil {
			b[0] ^= 1
			_, err = file.WriteAt(b, at)
		}
		return errors.Join(err, file.Close())
	}})
	if err != nil {
		t.Fatal(err)
	}
}
