package drive

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
)

// replaceTicks is Options.ReplaceAfter in these tests.
const replaceTicks = 100

// knocker is a life of member 1 whose group has begun.
type knocker struct {
	*Driver
	door *Door
}

func newKnocker(t *testing.T, id uint64) knocker {
	t.Helper()
	_, d := newLife(t, id, 1, 2, 3)
	d.Node.ReplaceAfter = replaceTicks * d.Node.Tick
	if err := d.startCore(); err != nil {
		t.Fatal(err)
	}
	return knocker{d, NewDoor(d.Node)}
}

// applies has the node apply a membership.
func (k knocker) applies(members *pb.ConfState) {
	k.Applier.stage.Begin(apply.Position{Index: 9, Term: 2, Members: members}, nil)
	k.Applier.publish()
}

// after returns the step that the door asks for so many ticks later, in the words of raft: v makes a voter, l a learner, r removes.
func (k knocker) after(ticks int64, l LeaderReport) string {
	k.Node.Peers.now.Add(ticks)
	var words []string
	for _, step := range k.door.Next(k.Group, l) {
		kind := map[pb.ConfChangeType]string{pb.ConfChangeAddNode: "v", pb.ConfChangeAddLearnerNode: "l", pb.ConfChangeRemoveNode: "r"}
		name := map[uint64]string{1: "first", deadDisk: "dead", newDisk: "new"}
		words = append(words, kind[step.GetType()]+":"+name[step.GetNodeId()])
	}
	return strings.Join(words, " ")
}

func all(uint64) bool { return true }

// look is that of a leader which dials this address in vain for the other lives.
func look(members *pb.ConfState) LeaderReport {
	return LeaderReport{Members: members, Connected: none, Dialled: all}
}

func learning(voters []uint64, learners ...uint64) *pb.ConfState {
	return &pb.ConfState{Voters: voters, Learners: learners}
}

func TestStepsThroughTheDoor(t *testing.T) {
	three, others := []uint64{1, 2, 3}, []uint64{2, 3}
	for name, c := range map[string]struct {
		self     uint64
		members  *pb.ConfState
		caughtUp bool
		want     string
	}{
		"a learner first":             {newDisk, learning(three), true, "l:new"},
		"in the place of a dead one":  {newDisk, learning(three, deadDisk), false, "l:new r:dead"},
		"it catches up":               {newDisk, learning(three, newDisk), false, ""},
		"one step makes it the voter": {newDisk, learning(three, newDisk), true, "v:new r:first"},
		"and removes all other lives": {newDisk, learning(three, deadDisk, newDisk), true, "v:new r:first r:dead"},
		"a joint change comes first":  {newDisk, &pb.ConfState{Voters: three, VotersOutgoing: []uint64{1, 2, 4}}, true, ""},
		"it is in":                    {newDisk, voters(2, 3, newDisk), true, ""},
		"the member was a learner":    {newDisk, learning(others, 1), true, "l:new r:first"},
		"and stays one":               {newDisk, learning(others, newDisk), true, ""},
		"also beside a dead one":      {newDisk, learning(others, deadDisk, newDisk), true, "r:dead"},
		"the member was removed":      {newDisk, voters(2, 3), true, ""},
		"the former disk is back":     {1, learning(three, deadDisk), false, "r:dead"},
	} {
		t.Run(name, func(t *testing.T) {
			k, l := newKnocker(t, c.self), look(c.members)
			l.CaughtUp = c.caughtUp
			for _, ticks := range []int64{1000, replaceTicks - 1} { // it counts from the first look
				if got := k.after(ticks, l); got != "" {
					t.Fatalf("asks for %q before the other lives have been away long enough", got)
				}
			}
			if got := k.after(1, l); got != c.want {
				t.Errorf("asks for %q, want %q", got, c.want)
			}
		})
	}
}

// However long it takes, the door stays shut in these cases, and the node says why.
func TestWhatKeepsTheDoorShut(t *testing.T) {
	for name, c := range map[string]struct {
		connected, dialled func(uint64) bool
		replaceAfter       time.Duration
		says               string
		class              error
	}{
		"the other life runs":          {all, all, time.Second, "two machines have one id", ErrRefused},
		"no member dials this address": {none, none, time.Second, "does not look for member 1", ErrNotAdded},
		"never":                        {none, all, -1, "waits for an operator", ErrRefused},
	} {
		t.Run(name, func(t *testing.T) {
			k := newKnocker(t, newDisk)
			k.Node.ReplaceAfter = c.replaceAfter
			for range 2 {
				if got := k.after(1e6, LeaderReport{voters(1, 2, 3), c.connected, c.dialled, true}); got != "" {
					t.Errorf("asks for %q", got)
				}
			}
			if err := k.Absence(); !errors.Is(err, ErrNewDisk) || !errors.Is(err, c.class) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("the node says %q, want %v and %q", err, c.class, c.says)
			}
		})
	}
}

// An operator has made it a learner. It asks for nothing, and needs the operator again only when it has caught up.
func TestAdmittedByHandCatchesUp(t *testing.T) {
	k, l := newKnocker(t, newDisk), look(learning([]uint64{1, 2, 3}, newDisk))
	k.Node.ReplaceAfter = -1
	for caughtUp, want := range map[bool]string{false: "catching up", true: "waits for an operator"} {
		l.CaughtUp = caughtUp
		if got, err := k.after(1e6, l), k.AtDoor(); got != "" || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("asks for %q and says %v, want %q", got, err, want)
		}
	}
}

// The former disk may be back for a moment while the new life catches up. The wait begins again then.
func TestSilenceCountsFromTheLastConnection(t *testing.T) {
	k, away := newKnocker(t, newDisk), look(learning([]uint64{1, 2, 3}, newDisk))
	away.CaughtUp = true
	back := away
	back.Connected = all
	got := []string{k.after(0, away), k.after(replaceTicks, back), k.after(replaceTicks-1, away), k.after(1, away)}
	if want := []string{"", "", "", "v:new r:first"}; !slices.Equal(got, want) {
		t.Errorf("asks for %q, want %q", got, want)
	}
}

// A life that has been a member, and is none at the leader, was removed or has the log of another cluster.
func TestLifeIsLetInOnce(t *testing.T) {
	k := newKnocker(t, newDisk)
	k.applies(learning([]uint64{1, 2, 3}, newDisk))
	if got := k.after(0, look(voters(1, 2, 3))) + k.after(replaceTicks, look(voters(1, 2, 3))); got != "" {
		t.Errorf("asks for %q", got)
	}
}

// By what it has applied, a life knows whether the door has work to do, and whether it has its member's part.
func TestWhoKnocks(t *testing.T) {
	three := []uint64{1, 2, 3}
	for name, c := range map[string]struct {
		self           uint64
		members        *pb.ConfState
		knocks, atDoor bool
	}{
		"an empty later life":           {newDisk, voters(), true, true},
		"one with the old snapshot":     {newDisk, learning(three), true, true},
		"a learner beside the old life": {newDisk, learning(three, newDisk), true, true},
		"a voter":                       {newDisk, voters(2, 3, newDisk), false, false},
		"a member that only learns":     {newDisk, learning(three[1:], newDisk), false, false},
		"an empty first life":           {1, voters(), false, false},
		"a first life that is replaced": {1, voters(2, 3, newDisk), false, false},
		"one beside a dead learner":     {1, learning(three, deadDisk), true, false},
	} {
		k := newKnocker(t, c.self)
		k.applies(c.members)
		if err := k.AtDoor(); k.Knocks() != c.knocks || errors.Is(err, ErrNewDisk) != c.atDoor {
			t.Errorf("%s: knocks: %t, %v; want %t, and at the door: %t", name, k.Knocks(), err, c.knocks, c.atDoor)
		}
	}
	k := newKnocker(t, newDisk)
	k.LearnRemoval(Removal{How: "removed", Told: true})
	if k.Knocks() {
		t.Error("a life that was removed knocks")
	}
}

// A member that a person has removed waits to be added, whichever life it is in.
func TestLifeOfARemovedMemberWaitsToBeAdded(t *testing.T) {
	k := newKnocker(t, newDisk)
	k.after(0, look(voters(2, 3)))
	if err := k.Absence(); errors.Is(err, ErrNewDisk) || !errors.Is(err, ErrNotAdded) || !strings.Contains(err.Error(), "does not have node 1 yet") {
		t.Errorf("the node says %q", err)
	}
}
