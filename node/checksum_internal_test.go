package node

import (
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/statemachine"
)

// echoMachine answers a command with itself.
type echoMachine struct{}

func (echoMachine) Apply(_ statemachine.Meta, command []byte) ([]byte, error) { return command, nil }
func (echoMachine) Query([]byte) ([]byte, error)                              { return nil, nil }
func (echoMachine) Snapshot(io.Writer) error                                  { return nil }
func (echoMachine) Restore(io.Reader) error                                   { return nil }

func newEcho(caughtUp bool) *checkedMachine {
	m := &checkedMachine{Machine: echoMachine{}, caughtUp: new(atomic.Bool)}
	m.caughtUp.Store(caughtUp)
	return m
}

// feed applies entries of two commands, one entry in each step of time. The entry at odd gets another answer.
func feed(m *checkedMachine, from, to uint64, step time.Duration, odd uint64) {
	for i := from; i <= to; i++ {
		meta, answer := statemachine.Meta{Index: i, Time: time.Unix(1000, 0).Add(time.Duration(i) * step)}, []byte{9, byte(i)}
		_, _ = m.Apply(meta, answer)
		if i == odd {
			answer = []byte("odd")
		}
		_, _ = m.Apply(meta, answer)
	}
}

// Replicas that are at different indexes, or have skipped entries, compare only what both have seen.
func TestAnswersOfABusyGroup(t *testing.T) {
	for _, restored := range []uint64{3001, 3500, 4096, 10_001} {
		for odd, want := range map[uint64]string{0: "", 12_400: "answers between index 12288 and 13304", 10_100: "an answer at index 10100"} {
			whole, other := newEcho(true), newEcho(true)
			feed(whole, 1, 14_000, time.Millisecond, 0)
			feed(other, 1, 2900, time.Millisecond, 0)
			if err := other.Restore(nil); err != nil {
				t.Fatal(err)
			}
			feed(other, restored, 13_900, time.Millisecond, odd)
			var c comparison
			if c.addAnswers(whole.answers, other.answers, func(bool) bool { return false }); c.answer.what != want {
				t.Errorf("restored before %d: %q, want %q", restored, c.answer.what, want)
			}
		}
	}
}

// The bounds hold without any exchange, as at a start with many groups.
func TestChecksumsAreBounded(t *testing.T) {
	for caughtUp, most := range map[bool]int{false: 2 * answersIdle, true: answersKept} {
		m := newEcho(caughtUp)
		for i := range uint64(5000) {
			m.armed = caughtUp
			feed(m, i+1, i+1, time.Second, 0)
			if len(m.answers) > most || len(m.states) > statesKept || !caughtUp && len(m.states) > 0 {
				t.Fatalf("caught up: %v: %d checksums of answers and %d of states", caughtUp, len(m.answers), len(m.states))
			}
		}
		if m.trim(5000); cap(m.answers) >= 2*answersIdle {
			t.Errorf("room for %d checksums stays after all were compared", cap(m.answers))
		}
	}
}

func sumsOf(build uint64, answer uint32, state ...uint64) *checksums {
	return &checksums{Build: build, Applied: 5, Since: 5, Answers: []answerSum{{First: 5, Last: 5, Nth: 1, Sum: answer}},
		States: []stateSum{{First: 5, Last: 5, Sums: state}}}
}

func byHash(c *checksums) *checksums {
	c.States[0].ByHash = true
	return c
}

func replayed(c *checksums) *checksums {
	c.Answers[0].Replayed = true
	return c
}

// While one member runs a build that corrects an answer, the states decide, if they can be compared. A build may also add a Hash,
// or change it.
func TestAnswersOfAnotherBuild(t *testing.T) {
	for _, test := range []struct {
		own, other *checksums
		want       string
	}{
		{sumsOf(1, 1, 7), sumsOf(2, 2, 7), ""},
		{sumsOf(1, 1, 7), sumsOf(1, 2, 7), "an answer at index 5"},
		{sumsOf(1, 1, 7), sumsOf(2, 2, 8), "an answer at index 5 and the state at index 5"},
		{sumsOf(1, 1), sumsOf(2, 2), "an answer at index 5"},
		{sumsOf(1, 1), replayed(sumsOf(2, 2)), ""},
		{sumsOf(1, 1, 7), byHash(sumsOf(2, 1, 8)), ""},
		{byHash(sumsOf(1, 1, 7)), byHash(sumsOf(2, 1, 8)), ""},
		{byHash(sumsOf(1, 1, 7)), byHash(sumsOf(1, 1, 8)), "the state at index 5"},
		{byHash(sumsOf(1, 1, 7)), byHash(sumsOf(2, 2, 8)), "an answer at index 5 and the state at index 5"},
	} {
		var c comparison
		if c.add(test.own, test.other, time.Now()); c.differs() != (test.want != "") || c.differs() && c.difference(2).What != test.want {
			t.Errorf("%+v and %+v: %q, want %q", test.own, test.other, c.difference(2).What, test.want)
		}
	}
	if buildSum() == 0 {
		t.Error("this build has no checksum")
	}
}

// After a member that differs was replaced, as the message advises, it is not reported any more.
func TestMemberThatHasLeftDiffersNoMore(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		g := n.newGroup(6, blank{}, nil)
		become := func(version uint64, voters ...uint64) {
			members := apply.New(blank{})
			members.Init(apply.Position{Index: version, Term: 1, Members: &pb.ConfState{Voters: voters}}, nil)
			g.drive.Applier = drive.NewApplier(g.drive.Group, members)
			g.followMembers(members.Membership(), false)
		}
		become(1, 1, 3)
		of := g.comparisonWith(3).of
		g.judge(3, of, sumsOf(1, 1), sumsOf(1, 2))
		if !strings.Contains(g.differing(), "node 3") {
			t.Fatal("the answers of two members differ, and nothing says so")
		}
		become(2, 1)
		g.judge(3, of, sumsOf(1, 1), sumsOf(1, 2)) // was on its way
		if told := g.differing(); told != "" {
			t.Errorf("a member that has left is still said to differ: %s", told)
		}
	})
}
