package node_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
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
				} else if len(other) > 1 { // node 3 is going to stop, and the others would move on by an election of their own
					if err := s.nodes[4].Group(1).Transfer(background(t), 4); err != nil {
						t.Fatal(err)
					}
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
					if err := s.nodes[3].Err(); !strings.Contains(fmt.Sprint(err), "another one of this name lives") {
						t.Errorf("node 3 has stopped with %v", err)
					}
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
		ctx, cancel := context.WithTimeout(t.Context(), 5*longEnough)
		defer cancel()
		if _, err := s.nodes[1].Group(1).Change(ctx, node.Change{Add: []node.Member{{ID: 4, Address: s.addresses[4]}}}, nil); err == nil {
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

// Some files have node 4 as a first member and some do not, and all nodes start together. The cluster of four never has a leader,
// and must not disturb the cluster of three.
func TestNodeThatBeganWithOtherVotersStopsNoCluster(t *testing.T) {
	type ids = []uint64
	for name, test := range map[string]struct {
		right, joining, wrong ids
		says                  string
	}{
		"one is unknown":      {right: ids{1, 2, 3}, wrong: ids{4}, says: "no member"},
		"one was to join":     {right: ids{1, 2, 3}, joining: ids{4}, wrong: ids{4}, says: "no member"},
		"a member is with it": {right: ids{1, 2}, wrong: ids{3, 4}, says: "node 3 began as another cluster"},
	} {
		t.Run(name, virtually(func(t *testing.T) {
			s := newSite(t)
			for _, id := range test.wrong {
				s.start(id, ids{1, 2, 3, 4})
			}
			for _, id := range test.right {
				s.start(id, ids{1, 2, 3}, test.joining...)
			}
			time.Sleep(2 * longEnough)
			n := s.nodes[test.wrong[0]]
			if last := n.Group(1).Status().LastIndex; last != 1 {
				t.Fatalf("the other log ends at %d, want only the beginning of a cluster", last)
			}
			s.serve(test.right...)
			if err := n.Group(1).Ready(); len(n.BeganApart()) > 0 || !strings.Contains(fmt.Sprint(err), test.says) {
				t.Errorf("the other node blames %v, and says %v", n.BeganApart(), err)
			}
		}))
	}
}

// Each file has other first members, so no node is refused and none leads. They say why.
func TestNodesThatAllBeganApartSaySo(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newSite(t)
		s.start(1, []uint64{1, 2})
		s.start(2, []uint64{1, 2, 3})
		s.start(3, []uint64{2, 3})
		time.Sleep(longEnough)
		if err := s.nodes[2].Group(1).Ready(); !strings.Contains(fmt.Sprint(err), "others (1 3) began with other first members") {
			t.Errorf("node 2 says %v", err)
		}
	})
}
