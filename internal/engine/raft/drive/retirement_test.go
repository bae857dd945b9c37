package drive

import (
	"errors"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

// newDisk is the replica ID of member 1 after its disk was replaced.
var newDisk = replicaid.New(1, 2<<16)

var errLost = errors.New("the log has lost its tail")

func voters(ids ...uint64) *pb.ConfState { return &pb.ConfState{Voters: ids} }

// newReplica is like newFake, with the given replica ID.
func newReplica(t *testing.T, id uint64, initial ...uint64) (*fake, *Driver) {
	t.Helper()
	f, d := newFake(t, initial...)
	setLog(d.Node, openLog(t, logOptions(crashfs.NewMem(), id)))
	return f, f.start(d.Node, initial...)
}

// newCorrupted is like newFake, for one of three members that restarts with entries 2 to 8. The entry at corruptIndex is
// corrupt, unless that is 0.
func newCorrupted(t *testing.T, corruptIndex uint64) (*fake, *Driver) {
	t.Helper()
	f, d := newFake(t, 1, 2, 3)
	updates := []wal.Update{{Group: 1, State: &wal.State{Term: 1, Commit: 1},
		Mark: &wal.Mark{Index: 1, Term: 1, ConfState: d.Startup.initialVoters()}}}
	for i := uint64(2); i <= 8; i++ {
		updates = append(updates, wal.Update{Group: 1, State: &wal.State{Term: 1, Commit: i},
			Entries: []*pb.Entry{{Index: &i, Term: new(uint64(1)), Type: pb.EntryNormal.Enum(), Data: []byte("command")}}})
	}
	for _, u := range append(updates, wal.Update{Group: 2, State: &wal.State{Term: 1, Vote: 2}}) {
		if err := f.Append(u); err != nil {
			t.Fatal(err)
		}
	}
	return f, f.restart(d.Node, corruptIndex)
}

// restart reopens the WAL like a new process. It first corrupts the entry at corruptIndex, unless that is 0.
func (f *fake) restart(n *Node, corruptIndex uint64) *Driver {
	f.t.Helper()
	if err := n.WAL().Close(); err != nil {
		f.t.Fatal(err)
	}
	if corruptIndex != 0 {
		corruptEntry(f.t, logOptions(f.disk, 1), corruptIndex)
	}
	n.Failed.Store(false)
	setLog(n, f.openLog())
	return f.start(n, f.group.InitialMembers...)
}

// The groups share the WAL, so possible data loss in one group retires the replica before any group starts.
func TestLogLossRetiresReplica(t *testing.T) {
	for name, c := range map[string]struct {
		corruptIndex uint64
		before       func(*wal.Log) error
		wantRetired  bool
	}{
		"intact":                  {},
		"a hole":                  {corruptIndex: 4},
		"corrupt last entry":      {corruptIndex: 8, wantRetired: true},
		"another group is fenced": {before: func(l *wal.Log) error { return l.Fence(2) }, wantRetired: true},
		"a hole and a fence":      {corruptIndex: 4, before: func(l *wal.Log) error { return l.Fence(1) }, wantRetired: true},
	} {
		t.Run(name, func(t *testing.T) {
			f, d := newCorrupted(t, 0)
			if c.before != nil {
				if err := c.before(d.Node.WAL()); err != nil {
					t.Fatal(err)
				}
			}
			d = f.restart(d.Node, c.corruptIndex)
			if e := d.Node.Retirement(); (e != nil) != c.wantRetired {
				t.Fatalf("Retirement() = %v, want retired: %t", e, c.wantRetired)
			}
			if c.wantRetired {
				if startDeferred(f, d).wait(100); d.Started.Load() || len(f.sent) > 0 {
					t.Errorf("started = %t, sent = %v; want false and nothing", d.Started.Load(), f.sent)
				}
			}
		})
	}
}

// Before any group has started, a replica is retired without modifying its log, and the process continues with a new replica.
func TestReplicaIsRetiredWithinTheProcess(t *testing.T) {
	f, d := newCorrupted(t, 0)
	n := d.Node
	_ = n.Retire(1, errLost)
	_ = n.Retire(2, errors.New("another cause"))
	e := n.Retirement()
	if e == nil || e.Cause != errLost {
		t.Fatalf("Retirement() = %+v, want the first cause", e)
	}
	a := startDeferred(f, d)
	if got := a.wait(100); got != isRetired || d.RaftLog().Corruption() != nil {
		t.Fatalf("%s, Corruption() = %v; want a retired replica and nil", got, d.RaftLog().Corruption())
	}
	setLog(n, openLog(t, logOptions(crashfs.NewMem(), newDisk)))
	if got := a.wait(1); got != hasStarted || n.ID() != newDisk || d.RaftLog().LastIndex() != 0 {
		t.Errorf("%s: replica ID = %d, last index = %d; want replica %d with an empty log", got, n.ID(), d.RaftLog().LastIndex(), newDisk)
	}
}

// Once a group has started, retiring the replica stops the node, and takes effect at the next start.
func TestReplicaThatHasStartedIsRetiredAtTheNextStart(t *testing.T) {
	f, d := newCorrupted(t, 0)
	if err := d.startCore(); err != nil {
		t.Fatal(err)
	}
	f.expectFailure = true
	if err := d.Node.Retire(1, errLost); !errors.Is(err, errLost) || f.expectFailure || d.Node.Retirement() != nil {
		t.Fatalf("Retire = %v, node failed = %t, Retirement() = %v; want errLost, true, nil", err, !f.expectFailure, d.Node.Retirement())
	}
	if f.restart(d.Node, 0).Node.Retirement() == nil {
		t.Error("the replica is not retired after a restart")
	}
}
