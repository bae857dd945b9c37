package drive

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/apply"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/wal"
)

// aheadStage is a stage whose state was committed at index 9.
type aheadStage struct {
	Stage
	term uint64
}

func (s aheadStage) Position() apply.Position {
	return apply.Position{Index: 9, Term: s.term, Members: &pb.ConfState{Voters: []uint64{1, 2, 3}}}
}

func (s aheadStage) Index() uint64 { return s.Position().Index }
func (s aheadStage) Membership() *apply.Membership {
	return &apply.Membership{State: s.Position().Members}
}
func (aheadStage) Open() (bool, error) { return true, nil }
func (aheadStage) Replace() error      { return nil }
func (aheadStage) Commit() error       { return nil }

// All groups share the log. If the state of one shows that the log has lost its end, any other one may have forgotten what it
// has acknowledged, although its own log looks whole.
func TestLostEndFencesAllGroups(t *testing.T) {
	for _, begun := range []bool{false, true} {
		f, d := newFake(t, 1, 2, 3)
		log := d.Node.Wal()
		for _, group := range []uint64{1, 2} {
			if err := log.Append([]wal.Update{{Group: group, State: &wal.State{Term: 1}}}, true); err != nil {
				t.Fatal(err)
			}
		}
		stage := aheadStage{d.Applier.stage, 1}
		d.Applier.stage, d.State = stage, stage
		other := &Group{ID: 2}
		other.Begun.Store(begun)
		f.others = []*Group{other}
		f.fails = begun
		if asks, err := d.Start(); !asks || err != nil {
			t.Errorf("another group has begun: %t; the group does not ask the other members: %v", begun, err)
		}
		for _, group := range []uint64{1, 2} {
			if log.Group(group).Damage() == nil {
				t.Errorf("another group has begun: %t; group %d is not fenced", begun, group)
			}
		}
		if f.fails {
			t.Error("the node goes on with a group that has begun without a fence")
		}
	}
}

// A member that has rejoined after a loss may lose the end of its log once more, which the log does not see. Its state shows
// that, as that of any other member does.
func TestLostEndOfARejoinedMemberFencesAllGroups(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	log := d.Node.Wal()
	if err := log.Append([]wal.Update{{Group: 2, State: &wal.State{Term: 1}}}, true); err != nil {
		t.Fatal(err)
	}
	if err := d.begin(7); err != nil {
		t.Fatal(err)
	}
	if d.Wal().Damage().Rejoined == 0 {
		t.Fatal("the member has not rejoined")
	}
	d = f.start(d.Node, 1, 2, 3)
	stage := aheadStage{d.Applier.stage, 1}
	d.Applier.stage, d.State = stage, stage
	if asks, err := d.Start(); !asks || err != nil {
		t.Errorf("the group does not ask the other members: %v", err)
	}
	if log.Group(2).Damage() == nil {
		t.Error("the other group is not fenced")
	}
}

// slowStage takes a while to begin.
type slowStage struct {
	Stage
	meanwhile func()
}

func (s slowStage) Begin(at apply.Position, members []apply.Member) {
	s.meanwhile()
	s.Stage.Begin(at, members)
}

// Many groups begin at a time. One may find that the log has lost its end while another one, which has seen no fence, restores
// its state. Neither may go on then.
func TestGroupThatBeginsWhileItIsFencedStopsTheNode(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	if err := f.Append(wal.Update{Group: 1, State: &wal.State{Term: 1, Commit: 1},
		Mark: &wal.Mark{Index: 1, Term: 1, ConfState: d.firstVoters()}}); err != nil {
		t.Fatal(err)
	}
	d = f.start(d.Node, 1, 2, 3)
	d.Applier.stage = slowStage{d.Applier.stage, func() {
		if err := d.Node.fenceAll(2); err != nil || d.Begun.Load() {
			t.Errorf("fenced: %v, begun: %t", err, d.Begun.Load())
		}
	}}
	f.fails = true
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	if f.fails && !d.Fenced.Load() {
		t.Error("the node goes on with a group that may vote and has lost the end of its log")
	}
}

// The log has lost an entry in its middle, and its end too, which only the state shows. When others have filled a hole
// the log must not count as whole. The other groups may have lost something with the end.
func TestLostEndBehindOtherDamage(t *testing.T) {
	t.Run("hole", func(t *testing.T) { testLostEndBehindDamage(t, 4) })
	t.Run("last entry of the group", func(t *testing.T) { testLostEndBehindDamage(t, 8) })
}

func testLostEndBehindDamage(t *testing.T, damaged uint64) {
	f, d := newFake(t, 1, 2, 3)
	o := wal.Options{FS: vfs.NewMem(), Dir: "holed", SegmentBytes: 1 << 20, Inline: true, Repair: true,
		Identity: wal.Identity{ClusterID: "test", NodeID: 1}}
	d.Node.Wal() = openLog(t, o)
	const last = 8 // the state is at 9
	var entries []*pb.Entry
	for i := uint64(2); i <= last; i++ {
		e := &pb.Entry{Index: &i, Term: new(uint64(1)), Type: pb.EntryNormal.Enum(), Data: []byte("command")}
		u := wal.Update{Group: 1, State: &wal.State{Term: 1, Commit: i}, Entries: []*pb.Entry{e}}
		if i == 2 {
			u.Mark = &wal.Mark{Index: 1, Term: 1, ConfState: d.firstVoters()}
		}
		if err := f.Append(u); err != nil {
			t.Fatal(err)
		}
		entries = append(entries, e)
	}
	if err := f.Append(wal.Update{Group: 2, State: &wal.State{Term: 1, Vote: 2}}); err != nil {
		t.Fatal(err)
	}
	if err := d.Node.Wal().Close(); err != nil {
		t.Fatal(err)
	}
	spoil(t, o, damaged)
	d.Node.Wal() = openLog(t, o)
	if damage := d.Node.Wal().Group(1).Damage(); damage == nil || damage.FirstIndex != damaged || damage.OpenEnd {
		t.Fatalf("damage %+v, want only entry %d to be missing", damage, damaged)
	}
	d = f.start(d.Node, 1, 2, 3)
	stage := aheadStage{d.Applier.stage, 1}
	d.Applier.stage, d.State = stage, stage
	if asks, err := d.Start(); !asks || err != nil {
		t.Fatalf("the group does not ask the other members: %v", err)
	}
	if d.Node.Wal().Group(2).Damage() == nil {
		t.Error("the other group counts as whole")
	}
	if fenced := fences(t, o); !slices.Equal(fenced, []uint64{2, 1}) {
		t.Errorf("the groups are fenced in the order %v: if the node dies in between, group 2 never is", fenced)
	}
	if damaged == last {
		return
	}
	if err := d.Node.Wal().Mend(1, entries[2:4]); err != nil {
		t.Fatal(err)
	}
	if d.Wal().Damage() == nil {
		t.Error("the log counts as whole without its end")
	}
}

// fences returns the groups that were fenced by frames of their own, in this order.
func fences(t *testing.T, o wal.Options) (groups []uint64) {
	t.Helper()
	_, err := wal.Inspect(wal.InspectOptions{FS: o.FS, Dir: o.Dir, Visit: func(frame *wal.Frame) error {
		if frame.Kind == "fence" {
			groups = append(groups, frame.Group)
		}
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	return groups
}

// aloneStage is an aheadStage of a group with one member.
type aloneStage struct{ aheadStage }

func (s aloneStage) Position() apply.Position {
	at := s.aheadStage.Position()
	at.Members = &pb.ConfState{Voters: []uint64{1}}
	return at
}

// A group that has lost the end of its log and has no other members never begins. The others have to ask their members
// once, and not with each start.
func TestLostEndOfAGroupWithOneMember(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	if err := f.Append(wal.Update{Group: 2, State: &wal.State{Term: 1}}); err != nil {
		t.Fatal(err)
	}
	other := &Group{ID: 2}
	other.Begun.Store(true)
	f.others = []*Group{other}
	f.fails = true
	for start := range 2 {
		d = f.start(d.Node, 1)
		stage := aloneStage{aheadStage{d.Applier.stage, 1}}
		d.Applier.stage, d.State = stage, stage
		if _, err := d.Start(); err == nil {
			t.Error("the group begins without its log")
		}
		if start > 0 {
			break
		}
		if f.fails || d.Node.Wal().Group(2).Damage() == nil {
			t.Fatal("the node goes on with a group that has begun without a fence")
		}
		if err := d.Node.Wal().Unfence(2); err != nil { // it is whole again
			t.Fatal(err)
		}
	}
	if d.Node.Wal().Group(2).Damage() != nil {
		t.Error("the other group is fenced again")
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
