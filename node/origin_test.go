package node_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// beginWithout begins a cluster of three, and wipes a member before the first election, so that its incarnation
// is never registered. The others stop when they have had the time to elect a leader.
func (s *site) beginWithout(lost uint64) {
	s.t.Helper()
	all := []uint64{1, 2, 3}
	for _, id := range all {
		s.start(id, all)
	}
	for slices.ContainsFunc(all, func(id uint64) bool { return s.nodes[id].Group(1).Status().LastIndex == 0 }) {
		time.Sleep(tick / 10)
	}
	s.wipe(lost)
	time.Sleep(longEnough)
	s.stop(all...)
}

// age gives a cluster later terms and a longer log, and leaves it running.
func (s *site) age(first []uint64, ids ...uint64) {
	s.t.Helper()
	for range 4 {
		for _, id := range ids {
			s.start(id, first)
		}
		time.Sleep(longEnough)
		s.serve(ids...)
	}
}

// positions returns the terms and the ends of the logs of nodes.
func (s *site) positions(ids ...uint64) (text string) {
	for _, id := range ids {
		at := s.nodes[id].Group(1).Status()
		text += fmt.Sprintf("node %d: term %d, entry %d of term %d; ", id, at.Term, at.LastIndex, at.LastTerm)
	}
	return text
}

// A member whose incarnation is not registered is reinstalled, and begins another cluster. When the two clusters meet, neither
// takes a term or an entry from the other, whichever is ahead.
func TestMemberThatBeganAnotherClusterIsKeptOut(t *testing.T) {
	all := []uint64{1, 2, 3}
	for _, other := range [][]uint64{{3}, {3, 4, 5}} {
		for _, otherIsAhead := range []bool{false, true} {
			t.Run(fmt.Sprint(other, otherIsAhead), virtually(func(t *testing.T) {
				s := newSite(t)
				s.replaceAfter = time.Second
				s.beginWithout(3)
				if !otherIsAhead {
					s.age(all, 1, 2)
					s.stop(1, 2)
				}
				if s.begin(other...); otherIsAhead {
					s.age(other, other...)
				}
				time.Sleep(longEnough)
				before := s.positions(other...)

				s.start(1, all)
				time.Sleep(longEnough)
				if leader := s.nodes[1].Group(1).Leader(); leader != 0 {
					t.Errorf("node %d leads with a vote of the other cluster", leader)
				}
				s.start(2, all)
				time.Sleep(2 * longEnough)
				s.serve(1, 2)
				if after := s.positions(other...); after != before {
					t.Errorf("the other cluster was at\n%s\nand is at\n%s", before, after)
				}
				if got := s.nodes[1].BeganApart(); len(got) != 1 || got[3] != s.nodes[3].Incarnation() {
					t.Errorf("node 1 reports %v", got)
				}
				if !otherIsAhead { // it has not restarted since it began
					s.refuse("two clusters", 3)
				}

				s.stop(other...)
				s.wipe(3)
				s.start(3, all)
				time.Sleep(s.replaceAfter + 2*longEnough)
				if s.serve(all...); len(s.nodes[1].BeganApart()) > 0 {
					t.Errorf("node 1 still reports %v", s.nodes[1].BeganApart())
				}
			}))
		}
	}
}

// A node that has begun alone gets nothing from a cluster that tries to add it.
func TestNodeThatBeganAloneIsNotAdded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newSite(t)
		s.begin(1, 2, 3)
		s.age([]uint64{1, 2, 3}, 1, 2, 3)
		s.begin(4)
		before := s.positions(4)
		if _, err := s.nodes[1].Group(1).Change(background(t), node.Change{Add: []node.Member{{ID: 4, Address: s.addresses[4]}}}, nil); err == nil {
			t.Error("the node was added")
		}
		if after := s.positions(4); after != before {
			t.Errorf("it was at %s and is at %s", before, after)
		}
		s.serve(1, 2, 3)
	})
}

// Members keep their place whatever their files say later, and whatever becomes of the file with the origin. One that has joined
// has the origin of the first.
func TestOriginKeepsNoMemberOut(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s, all := newSite(t), []uint64{1, 2, 3}
		file := func(id uint64) string { return filepath.Join(s.dir, fmt.Sprint(id), "wal", "origin") }
		s.begin(1)
		for _, id := range all[1:] {
			s.start(id, []uint64{1}, 2, 3)
			changeMembers(t, s.nodes[1].Group(1), node.Change{Add: []node.Member{{ID: id, Address: s.addresses[id]}}})
		}
		s.begin(4)
		foreign, err := os.ReadFile(file(4))
		if err != nil {
			t.Fatal(err)
		}
		for _, spoiled := range all {
			s.stop(all...)
			own, err := os.ReadFile(file(spoiled))
			if err == nil {
				err = os.WriteFile(file(spoiled), foreign, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			for _, id := range all {
				s.start(id, all)
			}
			time.Sleep(longEnough)
			s.serve(all...)
			if again, err := os.ReadFile(file(spoiled)); string(again) != string(own) {
				t.Errorf("node %d had the origin %q, and has %q: %v", spoiled, own, again, err)
			}
		}
	})
}
