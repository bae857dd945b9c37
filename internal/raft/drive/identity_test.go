package drive

import (
	"errors"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/test/crashfs"
	"github.com/connectraft/connect/wal"
)

// newDisk is a new replica of member 1.
var newDisk = replicaid.New(1, 2<<16)

var errLost = errors.New("the log has lost its tail")

func voters(ids ...uint64) *pb.ConfState { return &pb.ConfState{Voters: ids} }

// newReplica is newFake for a node with another id.
func newReplica(t *testing.T, id uint64, first ...uint64) (*fake, *Driver) {
	t.Helper()
	f, d := newFake(t, first...)
	setLog(d.Node, openLog(t, logOptions(crashfs.NewMem(), id)))
	return f, f.start(d.Node, first...)
}

// newDamaged is newFake for a member of three that starts again with entries 2 to 8, of which one is damaged; 0 = none is.
func newDamaged(t *testing.T, damaged uint64) (*fake, *Driver) {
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
	return f, f.restart(d.Node, damaged)
}

// restart opens the log again, as the next process does, after the disk has damaged an entry; 0 = none.
func (f *fake) restart(n *Node, damaged uint64) *Driver {
	f.t.Helper()
	if err := n.WAL().Close(); err != nil {
		f.t.Fatal(err)
	}
	if damaged != 0 {
		spoil(f.t, logOptions(f.disk, 1), damaged)
	}
	n.Failed.Store(false)
	setLog(n, f.openLog())
	return f.start(n, f.group.InitialMembers...)
}

// The groups share the log, so what one of them may have lost retires the replica before any of them begins.
func TestWhichLogRetiresAReplica(t *testing.T) {
	for name, c := range map[string]struct {
		damaged uint64
		before  func(*wal.Log) error
		over    bool
	}{
		"whole":                   {},
		"a hole":                  {damaged: 4},
		"the last entry":          {damaged: 8, over: true},
		"a mark in another group": {before: func(l *wal.Log) error { return l.Fence(2) }, over: true},
		"a hole and a mark":       {damaged: 4, before: func(l *wal.Log) error { return l.Fence(1) }, over: true},
		"an earlier release has rejoined": {over: true, before: func(l *wal.Log) error {
			//lint:ignore SA1019 earlier releases wrote this record
			return errors.Join(l.Fence(1), l.Rejoin(1, 9))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f, d := newDamaged(t, 0)
			if c.before != nil {
				if err := c.before(d.Node.WAL()); err != nil {
					t.Fatal(err)
				}
			}
			d = f.restart(d.Node, c.damaged)
			if e := d.Node.Retirement(); (e != nil) != c.over {
				t.Fatalf("the replica is retired with %v, want it over: %t", e, c.over)
			}
			if c.over {
				if startAsking(f, d).wait(100); d.Started.Load() || len(f.sent) > 0 {
					t.Errorf("the group has begun: %t, and sent %v", d.Started.Load(), f.sent)
				}
			}
		})
	}
}

// Before any group has begun, a replica is retired without a change of its log, and the process goes on with the next one.
func TestReplicaIsRetiredWithinTheProcess(t *testing.T) {
	f, d := newDamaged(t, 0)
	n := d.Node
	_ = n.Retire(1, errLost)
	_ = n.Retire(2, errors.New("another cause"))
	e := n.Retirement()
	if e == nil || e.Cause != errLost {
		t.Fatalf("the replica is retired with %+v, want the first cause", e)
	}
	a := startAsking(f, d)
	if got := a.wait(100); got != isRetired || d.RaftLog().Corruption() != nil {
		t.Fatalf("%s; the log is marked: %v", got, d.RaftLog().Corruption())
	}
	setLog(n, openLog(t, logOptions(crashfs.NewMem(), newDisk)))
	if got := a.wait(1); got != hasBegun || n.ID() != newDisk || d.RaftLog().LastIndex() != 0 {
		t.Errorf("%s as %d with a log up to %d, want an empty one of %d", got, n.ID(), d.RaftLog().LastIndex(), newDisk)
	}
}

// Once a group has begun the node stops, and its next start knows that the replica is retired.
func TestReplicaThatHasStartedIsRetiredAtTheNextStart(t *testing.T) {
	f, d := newDamaged(t, 0)
	if err := d.startCore(); err != nil {
		t.Fatal(err)
	}
	f.fails = true
	if err := d.Node.Retire(1, errLost); !errors.Is(err, errLost) || f.fails || d.Node.Retirement() != nil {
		t.Fatalf("%v; the node has failed: %t; the process would go on with %v", err, !f.fails, d.Node.Retirement())
	}
	if f.restart(d.Node, 0).Node.Retirement() == nil {
		t.Error("the next start takes the log for whole")
	}
}
