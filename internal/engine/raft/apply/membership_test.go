package apply_test

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
)

func ids(d *apply.Membership) string {
	var list []uint64
	for _, m := range d.Members {
		list = append(list, m.ID)
	}
	return fmt.Sprint(list)
}

func TestDirectoryFollowsTheConfiguration(t *testing.T) {
	s, l := initializedState(&tape{})
	first := s.Membership()
	if first.Version != 1 || ids(first) != "[1 2 3]" || first.ConfState != beginning.Members {
		t.Fatalf("at the beginning: %+v", first)
	}
	steps := []struct {
		what    string
		changed []apply.Member
		state   *pb.ConfState
		want    string
	}{
		{"a learner", []apply.Member{{ID: 4, Address: "d:1", Admin: "d:2"}},
			&pb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}}, "[1 2 3 4]"},
		{"joint", nil, &pb.ConfState{Voters: []uint64{2, 3, 4}, VotersOutgoing: []uint64{1, 2, 3}},
			"[1 2 3 4]"},
		{"left the joint one", nil, &pb.ConfState{Voters: []uint64{2, 3, 4}}, "[2 3 4]"},
		{"an address", []apply.Member{{ID: 2, Address: "new:1", Incarnation: 5}},
			&pb.ConfState{Voters: []uint64{2, 3, 4}}, "[2 3 4]"},
		{"refused", []apply.Member{{ID: 2, Address: "other:1"}}, nil, "[2 3 4]"},
		{"of a stranger", []apply.Member{{ID: 9, Address: "x:1"}},
			&pb.ConfState{Voters: []uint64{2, 3, 4}}, "[2 3 4]"},
		{"outgoing that stays a learner", nil, &pb.ConfState{Voters: []uint64{3, 4},
			VotersOutgoing: []uint64{2, 3, 4}, LearnersNext: []uint64{2}}, "[2 3 4]"},
		{"only two", nil, &pb.ConfState{Voters: []uint64{3, 4}}, "[3 4]"},
	}
	for _, step := range steps {
		if err := s.ApplyEntry(l.change(step.changed...), step.state, nil); err != nil {
			t.Fatal(err)
		}
		d := s.Membership()
		if ids(d) != step.want || d.Version != l.index ||
			step.state != nil && d.ConfState != step.state {
			t.Errorf("%s: %+v, want members %s at version %d", step.what, d, step.want, l.index)
		}
		if m, ok := d.Member(2); (step.what == "an address" || step.what == "refused") &&
			(!ok || m.Address != "new:1" || m.Incarnation != 5) {
			t.Errorf("%s: member 2 is %+v", step.what, m)
		}
		if again := restored(t, s, &tape{}).Membership(); !reflect.DeepEqual(again, d) {
			t.Errorf("%s: %+v is restored as %+v", step.what, d, again)
		}
	}
	if _, ok := s.Membership().Member(2); ok {
		t.Error("a member that has left is found")
	}
	if got := s.Membership().Removed; !slices.Equal(got, []uint64{1, 2}) {
		t.Errorf("removed are %d", got)
	}
	if ids(first) != "[1 2 3]" {
		t.Errorf("a published membership has become %+v", first)
	}
}

// A change that raft itself proposes, to leave a joint configuration, has no members.
func TestChangeWithoutContext(t *testing.T) {
	s, l := initializedState(&tape{})
	must(t, s.ApplyEntry(l.next(pb.EntryConfChange, nil), nil, nil))
	must(t, s.ApplyEntry(l.next(pb.EntryConfChangeV2, nil), nil, nil))
	if d := s.Membership(); d.Version != 3 || ids(d) != "[1 2 3]" {
		t.Errorf("membership: %+v", d)
	}
}

func FuzzParseMembers(f *testing.F) {
	f.Add([]byte{1, 0})
	f.Add(apply.AppendMembers(nil, []apply.Member{{ID: 1, Address: "a:1", Client: "b", Admin: "c",
		Incarnation: 1 << 60}, {ID: 2}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		members, err := apply.ParseMembers(data)
		if err != nil {
			return
		}
		again, err := apply.ParseMembers(apply.AppendMembers(nil, members))
		if err != nil || !reflect.DeepEqual(again, members) {
			t.Errorf("%+v becomes %+v, %v", members, again, err)
		}
	})
}

func TestAddressHint(t *testing.T) {
	hint, registered := apply.Member{ID: 3, Address: "c:1"}, apply.Member{ID: 3, Incarnation: 7}
	all := beginning.Members
	s, l := initializedState(&tape{})
	for _, step := range []struct {
		what    string
		changed []apply.Member
		state   *pb.ConfState
		want    apply.Member
	}{
		{"stored", []apply.Member{hint, {ID: 3}}, all, hint},
		{"first registration", []apply.Member{registered}, all, hint},
		{"another member", []apply.Member{{ID: 2, Address: "b:2"}}, all, hint},
		{"addresses cleared", []apply.Member{registered}, all, apply.Member{}},
		{"stored again", []apply.Member{hint, registered}, all, hint},
		{"removed", nil, &pb.ConfState{Voters: []uint64{1, 2}}, apply.Member{}},
	} {
		must(t, s.ApplyEntry(l.change(step.changed...), step.state, nil))
		d := s.Membership()
		if m, _ := d.Member(3); d.AddressHint != step.want || m.Address != "" {
			t.Errorf("%s: %+v, want the hint %+v and no address for member 3", step.what, d, step.want)
		}
		if again := restored(t, s, &tape{}).Membership(); !reflect.DeepEqual(again, d) {
			t.Errorf("%s: %+v is restored as %+v", step.what, d, again)
		}
	}
}

// The golden files have a configuration change that stores a hint, and the snapshot after it. Never regenerate them.
func TestAddressHintGoldenFiles(t *testing.T) {
	entry, err := os.ReadFile("testdata/addresshint.entry")
	must(t, err)
	snapshot, err := os.ReadFile("testdata/addresshint.snapshot")
	must(t, err)

	replayed, l := initializedState(&tape{})
	must(t, replayed.ApplyEntry(l.next(pb.EntryConfChangeV2, entry), beginning.Members, nil))
	loaded := apply.New(&tape{})
	must(t, loaded.Restore(replayed.Position(), bytes.NewReader(snapshot)))

	for _, d := range []*apply.Membership{replayed.Membership(), loaded.Membership()} {
		m, _ := d.Member(3)
		if d.AddressHint != (apply.Member{ID: 3, Address: "c:1"}) || m != (apply.Member{ID: 3, Incarnation: 7}) {
			t.Errorf("got %+v, want the hint c:1 and no address for member 3", d)
		}
	}
}
