package drive

import (
	"errors"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/wal"
)

// The event loop may run the core before the goroutine that made it goes on. A node that names a leader takes commands.
func TestGroupTakesCommandsOnceItsCoreRuns(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	f.onPost = func() {
		f.onPost = nil
		f.Post(Mail{Kind: MailMessages, From: 2, Messages: []*pb.Message{{Type: pb.MsgHeartbeat.Enum(),
			From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2)), Commit: new(uint64(1))}}})
		in := f.inbox.Take()
		d.Turn(&in)
		if err := d.Check(&Call{}, true); d.Leader.Load() != 2 || err != nil {
			t.Errorf("the leader is %d, and a command is refused with %v", d.Leader.Load(), err)
		}
	}
	if err := d.begin(0); err != nil || f.onPost != nil {
		t.Fatalf("the event loop was not given a core: %v", err)
	}
}

// A member that has lost the end of its log raises its term once, which costs the group its leader. When it starts again
// before it has caught up it still has no vote, and the leader stays.
func TestFencedMemberRaisesItsTermOnce(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	const highest = 7 // that the others know
	if err := d.begin(highest); err != nil {
		t.Fatal(err)
	}
	raised := d.Wal().State().Term
	if raised <= highest+unseenTerms {
		t.Fatalf("the group starts in term %d", raised)
	}
	d = f.start(d.Node, 1, 2, 3)
	asks, err := d.Start()
	if asks || err != nil {
		t.Fatalf("asks the others again: %v, %v", asks, err)
	}
	if term := d.Wal().State().Term; term != raised || !d.Fenced.Load() {
		t.Errorf("term %d after another start, want %d; fenced: %v", term, raised, d.Fenced.Load())
	}
	if core := f.inbox.Close().start; core == nil || !core.Status().Fenced {
		t.Error("the core would vote")
	}
}

// A node that dies between the two steps of that has to do both again.
func TestFenceWithoutARaisedTerm(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	if err := d.Node.Wal().Fence(1); err != nil {
		t.Fatal(err)
	}
	if asks, err := f.start(d.Node, 1, 2, 3).Start(); !asks || err != nil {
		t.Errorf("the group begins without a word of the others: %v, %v", asks, err)
	}
}

// A fenced member may stop while it restores the snapshot that makes it whole, or when it has even voted again and the log has
// not heard yet that it may. The next start has to lift the fence: if nobody writes anything any more there is no further entry
// that does, and the group may need the vote of this member.
func TestRestoredSnapshotLiftsTheFenceAtTheNextStart(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	if err := d.begin(7); err != nil {
		t.Fatal(err)
	}
	term := d.Wal().State().Term // the others have heard of it, and elected a leader
	if err := f.Append(wal.Update{Group: 1, State: &wal.State{Term: term + 1, Vote: 3, Commit: 9},
		Mark: &wal.Mark{Index: 9, Term: term, ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}); err != nil {
		t.Fatal(err)
	}
	d = f.start(d.Node, 1, 2, 3)
	stage := aheadStage{d.Applier.stage, term} // holds what was in the snapshot
	d.Applier.stage, d.State = stage, stage
	if asks, err := d.Start(); asks || err != nil {
		t.Fatalf("asks the others again: %v, %v", asks, err)
	}
	in := f.inbox.Take()
	d.Turn(&in)
	if d.Fenced.Load() || d.core.Status().Fenced {
		t.Error("the member is still fenced")
	}
	if !slices.ContainsFunc(f.readys, func(r Ready) bool { return r.Unfence }) {
		t.Error("the log does not hear of it")
	}
}

// A group that is whole again says so through the log writer. If the node learns meanwhile that its log has lost its end once
// more, it fences all groups and stops. That fence must not be lifted by what was on its way.
func TestFenceOfANewLossStands(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	if err := d.begin(7); err != nil {
		t.Fatal(err)
	}
	f.fails = true
	_ = d.Node.loseEnd(1, errors.New("another group lacks entries"))
	w := NewWriter(d.Node)
	w.Collect(Ready{Driver: d, Unfence: true}, func() (Ready, bool) { return Ready{}, false })
	w.Deliver()
	if d.Wal().Damage() == nil {
		t.Error("the next start takes the group for whole")
	}
}
