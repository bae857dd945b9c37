package node

import (
	"io"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/statemachine"
)

// silentMachine answers everything with the same byte.
type silentMachine struct{}

func (silentMachine) Apply(statemachine.Meta, []byte) ([]byte, error) { return []byte{1}, nil }
func (silentMachine) Query([]byte) ([]byte, error)                    { return nil, nil }
func (silentMachine) Snapshot(io.Writer) error                        { return nil }
func (silentMachine) Restore(io.Reader) error                         { return nil }

// A replica that begins in the middle of a block has not seen all of its answers, so it must not compare them.
func TestNoSumOfAPartOfABlock(t *testing.T) {
	var sums []uint64
	m := &checkedMachine{Machine: silentMachine{}, report: func(index, _ uint64) { sums = append(sums, index) }}
	apply := func(from, to uint64) {
		for i := from; i <= to; i++ {
			if _, err := m.Apply(statemachine.Meta{Index: i}, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	apply(1, 3000)
	if err := m.Restore(nil); err != nil {
		t.Fatal(err)
	}
	apply(5000, 8000)
	if want := []uint64{1024, 2048, 6144, 7168}; !slices.Equal(sums, want) {
		t.Errorf("sums of the blocks that end at %v, want %v", sums, want)
	}
}

// After a member that differs was replaced, as the message advises, it is not reported any more.
func TestMemberThatHasLeftDiffersNoMore(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		g := n.newGroup(6, blank{}, nil)
		become := func(version uint64, voters ...uint64) {
			members := apply.New(blank{})
			members.Begin(apply.Position{Index: version, Term: 1, Members: &pb.ConfState{Voters: voters}}, nil)
			g.drive.Applier = drive.NewApplier(g.drive.Group, members)
			g.followMembers(members.Membership(), false)
		}
		become(1, 1, 3)
		g.compare(1, checkEntries, 5)
		g.compare(3, checkEntries, 6)
		if g.differing() == "" {
			t.Fatal("the states of two members differ, and nothing says so")
		}
		become(2, 1)
		g.compare(3, checkEntries, 6) // was on its way
		if told := g.differing(); told != "" {
			t.Errorf("a member that has left is still said to differ: %s", told)
		}
	})
}
