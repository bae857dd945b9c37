package drive

import (
	"errors"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/test/crashfs"
	"github.com/connectraft/connect/wal"
)

// New replicas of member 1: that of the node under test, and one that died while it caught up.
var newDisk, deadDisk = replicaid.New(1, 2<<16), replicaid.New(1, 1<<16)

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
	updates := []wal.Update{{Group: 1, State: &wal.State{Term: 1, Commit: 1}, Mark: &wal.Mark{Index: 1, Term: 1, ConfState: d.Startup.initialVoters()}}}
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
	_ = n.Retire(2, errDirectoryLost)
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

func TestHighMemberNumberDrawsNoID(t *testing.T) {
	for member, draws := range map[uint64]bool{replicaid.RandomMemberMax: true, replicaid.RandomMemberMax + 1: false} {
		_, d := newReplica(t, member, member, 2, 3)
		n := d.Node
		n.Member, n.Directory = member, onlyLog{}
		_ = n.Retire(1, errLost)
		NewRejoin(n).Step(RejoinInput{Tick: true})
		if id := n.AdvertisedIdentity().ID; replicaid.JoinedAfterBootstrap(id) != draws || replicaid.Member(id) != member {
			t.Errorf("member %d has the replica ID %d", member, id)
		}
	}
}

// onlyLog is a data directory without snapshots and states.
type onlyLog struct{ Directory }

func (onlyLog) Contents() Contents { return Contents{} }

// Member 1 puts its log aside only when a majority of the newest members follows another leader.
func TestQuorumThatCanSpareALog(t *testing.T) {
	type report struct {
		version, leader uint64
		members         *pb.ConfState
	}
	three, five := voters(1, 2, 3), voters(1, 2, 3, 4, 5)
	joint := &pb.ConfState{Voters: []uint64{1, 2, 4}, VotersOutgoing: []uint64{1, 2, 3}}
	for name, c := range map[string]struct {
		told     map[uint64]report
		canSpare bool
		silent   []uint64
	}{
		"no answer":           {},
		"one of three":        {map[uint64]report{2: {1, 2, three}}, false, []uint64{3}},
		"two of three":        {map[uint64]report{2: {1, 2, three}, 3: {1, 2, three}}, true, nil},
		"one of two":          {map[uint64]report{2: {1, 2, voters(1, 2)}}, false, nil},
		"no leader":           {map[uint64]report{2: {1, 0, three}, 3: {1, 0, three}}, false, []uint64{2, 3}},
		"this member leads":   {map[uint64]report{2: {1, 1, three}, 3: {1, deadDisk, three}}, false, []uint64{2, 3}},
		"one knows of more":   {map[uint64]report{2: {7, 2, five}, 3: {1, 2, three}}, false, []uint64{4, 5}},
		"three of five":       {map[uint64]report{2: {1, 2, three}, 3: {1, 2, three}, 4: {7, 2, five}}, true, []uint64{5}},
		"half of a joint one": {map[uint64]report{2: {7, 2, joint}, 4: {7, 2, joint}}, false, []uint64{3}},
		"both halves":         {map[uint64]report{2: {7, 2, joint}, 3: {7, 2, joint}, 4: {7, 2, joint}}, true, nil},
		"a stranger":          {map[uint64]report{2: {1, 2, three}, 9: {1, 2, three}}, false, []uint64{3}},
	} {
		f, d := newFake(t, 1, 2, 3)
		f.peers = sortedKeys(c.told)
		_ = d.Node.Retire(1, errLost)
		r := NewRejoin(d.Node)
		r.startQuorumCheck([]uint64{1})
		for _, request := range r.requests {
			p := c.told[request.Peer]
			r.handleResponse(&RejoinResponse{RejoinRequest: request,
				Report: GroupReport{Leader: p.leader, Membership: &apply.Membership{Version: p.version, ConfState: p.members}}})
		}
		if r.quorumCheck.isComplete() != c.canSpare {
			t.Errorf("%s: the log can be spared: %t, want %t", name, r.quorumCheck.isComplete(), c.canSpare)
		}
		if !c.canSpare && !strings.HasSuffix(r.waitReason, listMembers(c.silent)+")") {
			t.Errorf("%s: the node says %q, want it to name %v", name, r.waitReason, c.silent)
		}
	}
}
