package drive

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/snap"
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

// setStateAheadOfLog gives a group that has not started a state that was committed at index 9.
func setStateAheadOfLog(d *Driver) {
	stage := aheadStage{d.Applier.state, 1}
	d.Applier.state, d.DiskState = stage, stage
}

// Entries are logged before they are applied, so a state that is ahead of the log proves that the log has lost its tail. Filling
// a hole would not repair that.
func TestStateAheadOfTheLogRetiresTheReplica(t *testing.T) {
	for name, corruptIndex := range map[string]uint64{"the log looks intact": 0, "the log has a hole": 4} {
		t.Run(name, func(t *testing.T) {
			f, d := newCorrupted(t, corruptIndex)
			setStateAheadOfLog(d)
			if got := startDeferred(f, d).wait(1); got != isRetired {
				t.Errorf("got %s, want: %s", got, isRetired)
			}
		})
	}
}

// A new replica has no log yet. The previous replica's state contains only committed entries, so the group starts from it.
func TestNewReplicaStartsFromPreviousState(t *testing.T) {
	f, d := newReplica(t, newDisk, 1, 2, 3)
	setStateAheadOfLog(d)
	if deferred, err := d.Start(); deferred || err != nil || d.Node.Retirement() != nil {
		t.Fatalf("Start() = %t, %v, Retirement() = %v; want false, nil, nil", deferred, err, d.Node.Retirement())
	}
	if mark := d.RaftLog().Mark(); mark.Index != 9 || d.Applier.Applied() != 9 {
		t.Errorf("Mark().Index = %d, Applied() = %d; want 9, 9 (events: %v)", mark.Index, d.Applier.Applied(), f.takeEvents())
	}
}

// slowStage calls a hook during Init, to simulate a concurrent event.
type slowStage struct {
	ReplicatedState
	onInit func()
}

func (s slowStage) Init(at apply.Position, members []apply.Member) {
	s.onInit()
	s.ReplicatedState.Init(at, members)
}

// Groups start concurrently. One may detect that the log has lost its tail while another is restoring its state. It is too late
// to keep that group from starting, so the node stops.
func TestLogLossDuringGroupStartStopsTheNode(t *testing.T) {
	f, d := newCorrupted(t, 0)
	d.Applier.state = slowStage{d.Applier.state, func() { _ = d.Node.Retire(2, errLost) }}
	f.expectFailure = true
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	if f.expectFailure {
		t.Error("the node kept running with a group that may vote despite its lost log tail")
	}
}

// singleMemberStage is an aheadStage of a group with one member.
type singleMemberStage struct{ aheadStage }

func (s singleMemberStage) Position() apply.Position {
	at := s.aheadStage.Position()
	at.Members = &pb.ConfState{Voters: []uint64{1}}
	return at
}

// A single-member group that has lost its log tail never starts. The groups share the WAL, so the replica is retired if another
// group may have peers. A node without peers cannot fetch a new log.
func TestLostLogTailInSingleMemberGroup(t *testing.T) {
	for _, hasPeers := range []bool{false, true} {
		_, d := newFake(t, 1)
		d.Node.HasConfiguredPeers = hasPeers
		stage := singleMemberStage{aheadStage{d.Applier.state, 1}}
		d.Applier.state, d.DiskState = stage, stage
		if _, err := d.Start(); err == nil {
			t.Error("the group started without its log")
		}
		if retired := d.Node.Retirement() != nil; retired != hasPeers {
			t.Errorf("HasConfiguredPeers = %t, but retired = %t", hasPeers, retired)
		}
	}
}

// membersStage is an aheadStage with the given membership.
type membersStage struct {
	aheadStage
	members *pb.ConfState
}

func (s membersStage) Position() apply.Position {
	at := s.aheadStage.Position()
	at.Members = s.members
	return at
}

// failingSnapshots records whether a snapshot was attempted.
type failingSnapshots struct {
	noSnapshots
	attempted bool
}

func (s *failingSnapshots) Create(snap.Meta) (SnapshotWriter, error) {
	s.attempted = true
	return nil, wal.ErrDiskFull
}

// A learner may never return, so a sole voter saves its Store before it waits. It also waits if that snapshot fails.
func TestOnlyASoleVoterSavesItsStoreBeforeItWaits(t *testing.T) {
	for _, members := range []*pb.ConfState{{Voters: []uint64{1}, Learners: []uint64{2}}, {Voters: []uint64{1, 2}}} {
		_, d := newCorrupted(t, 4)
		stage, snapshots := membersStage{aheadStage{d.Applier.state, 1}, members}, &failingSnapshots{}
		d.Applier.state, d.DiskState, d.Snapshots.Store, d.HasUserStore = stage, stage, snapshots, true

		if mustWait, err := d.Start(); !mustWait || err != nil {
			t.Errorf("%v: Start() = %t, %v; want true, nil", members, mustWait, err)
		}
		if want := len(members.GetVoters()) == 1; snapshots.attempted != want {
			t.Errorf("%v: snapshot attempted = %t, want %t", members, snapshots.attempted, want)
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

// corruptEntry flips a bit in the frame of an entry.
func corruptEntry(t *testing.T, o wal.Options, index uint64) {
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
