package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/statemachine"
)

// sessions answers the requests of a session, and notes its writes, numbered from 1 on. Others go to answer.
type sessions struct {
	mu     sync.Mutex
	opened int
	writes []wire.Request // in order of arrival
	before uint64         // what the first of them has acknowledged
	closed []uint64
	answer func(number int, request wire.Frame) wire.Frame // of writes, numbered from 1
}

func (s *sessions) serve(_ int, request wire.Frame) wire.Frame {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch request.Kind {
	case wire.OpenSession:
		s.opened++
		return wire.Frame{Payload: wire.AppendSession(nil, 41)}
	case wire.CloseSession:
		s.closed = append(s.closed, request.Session)
		return wire.Frame{}
	}
	if len(s.writes) == 0 {
		s.before = request.Acked
	}
	noted := request.Request
	noted.Sequence -= s.before
	noted.Acked -= s.before
	s.writes = append(s.writes, noted)
	return s.answer(len(s.writes), request)
}

// got returns the writes so far.
func (s *sessions) got() []wire.Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.writes)
}

// openSession opens a session with fake nodes that share one table of sessions.
func openSession(t *testing.T, nodes int, answer func(int, wire.Frame) wire.Frame) (
	*client.Session, *sessions,
) {
	t.Helper()
	table := &sessions{answer: answer}
	var served []*node
	for range nodes {
		served = append(served, serve(t, table.serve))
	}
	s, err := open(t, served...).Group(9).OpenSession(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s, table
}

// TestSessionRepeatsWhatIsNotKnown breaks the connection of the first attempt, answers the second
// with an unknown outcome and the third that there is no leader: each attempt says the same.
func TestSessionRepeatsWhatIsNotKnown(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		s, table := openSession(t, 2, func(number int, request wire.Frame) wire.Frame {
			switch number {
			case 1:
				return wire.Frame{Status: hangUp}
			case 2:
				return wire.Frame{Status: wire.Unknown, Payload: []byte("why")}
			case 3:
				return wire.Frame{Status: wire.NoLeader}
			}
			return echo(number, request)
		})
		r, err := s.Do(t.Context(), []byte("x"))
		if err != nil || string(r.Answer) != "x" || r.Index != 7 {
			t.Fatalf("got %+v, %v", r, err)
		}
		same := wire.Request{Group: 9, Session: 41, Sequence: 1}
		if got := table.got(); !slices.Equal(got, []wire.Request{same, same, same, same}) {
			t.Errorf("the attempts were %+v, want four of %+v", got, same)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(table.closed, []uint64{41}) {
			t.Errorf("closed %v, want session 41 once", table.closed)
		}
		if _, err := s.Do(t.Context(), nil); !errors.Is(err, client.ErrSessionExpired) {
			t.Errorf("a write after Close: %v", err)
		}
	})
}

// TestSessionAcknowledgesWhatHasEnded holds the first of three writes back: nothing is acknowledged
// until it has its answer.
func TestSessionAcknowledgesWhatHasEnded(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		held := make(chan struct{})
		s, table := openSession(t, 1, func(number int, request wire.Frame) wire.Frame {
			if string(request.Payload) == "held" {
				select {
				case <-held:
				default:
					return wire.Frame{Status: wire.SessionFull} // comes again
				}
			}
			return echo(number, request)
		})
		var first sync.WaitGroup
		first.Go(func() {
			if _, err := s.Do(t.Context(), []byte("held")); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(time.Second) // the write is refused again and again
		do := func() wire.Request {
			t.Helper()
			if _, err := s.Do(t.Context(), nil); err != nil {
				t.Fatal(err)
			}
			var last wire.Request
			for _, r := range table.got() {
				if r.Sequence > last.Sequence {
					last = r
				}
			}
			return last
		}
		for want := uint64(2); want <= 3; want++ {
			if r := do(); r.Sequence != want || r.Acked != 0 {
				t.Errorf("%+v, want sequence %d and nothing acknowledged", r, want)
			}
		}
		close(held)
		first.Wait()
		if r := do(); r.Sequence != 4 || r.Acked != 3 {
			t.Errorf("%+v, want sequence 4, with 3 acknowledged", r)
		}
	})
}

// TestExpiredSessionTellsWhatItKnows: a write that was never sent before is surely not applied; one
// whose first attempt had no answer may have been.
func TestExpiredSessionTellsWhatItKnows(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		for _, lost := range []bool{false, true} {
			s, _ := openSession(t, 1, func(number int, _ wire.Frame) wire.Frame {
				if lost && number == 1 {
					return wire.Frame{Status: hangUp}
				}
				return wire.Frame{Status: wire.SessionExpired}
			})
			_, err := s.Do(t.Context(), nil)
			if !errors.Is(err, client.ErrSessionExpired) || errors.Is(err, client.ErrUnknown) != lost {
				t.Errorf("an attempt was lost: %v; the error is %v", lost, err)
			}
		}
	})
}

// TestSessionWindowIsBounded has no write answered: of 1,100 at once 1,024 are sent.
func TestSessionWindowIsBounded(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		s, table := openSession(t, 1, func(int, wire.Frame) wire.Frame {
			return wire.Frame{Status: wire.Overloaded}
		})
		ctx, cancel := context.WithCancel(t.Context())
		var writes sync.WaitGroup
		for range 1100 {
			writes.Go(func() {
				if _, err := s.Do(ctx, nil); err == nil {
					t.Error("a write was answered")
				}
			})
		}
		sequences := func() map[uint64]bool {
			seen := map[uint64]bool{}
			for _, r := range table.got() {
				seen[r.Sequence] = true
			}
			return seen
		}
		time.Sleep(100 * time.Millisecond) // each write is refused several times
		for sequence := range sequences() {
			if sequence > 1024 {
				t.Errorf("sequence %d was sent", sequence)
			}
		}
		if n := len(sequences()); n != 1024 {
			t.Errorf("%d sequences were sent, want 1,024", n)
		}
		cancel()
		writes.Wait()
	})
}

// TestReadLevelsReachTheNode checks what a node is asked, and that what any node can answer does
// not follow the leader.
func TestReadLevelsReachTheNode(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		var mu sync.Mutex
		var got []string
		leader := serve(t, echo)
		near := serve(t, func(number int, request wire.Frame) wire.Frame {
			mu.Lock()
			defer mu.Unlock()
			got = append(got, fmt.Sprint(request.Group, request.Level, request.Bound))
			return wire.Frame{Leader: leader.address, Payload: request.Payload}
		})
		g := open(t, near).Group(3)
		for _, level := range []client.ReadLevel{client.AtLeast(77), client.Stale(0),
			client.Stale(3 * time.Millisecond), client.Stale(1), client.Linearizable, client.Lease} {
			if _, err := g.Read(t.Context(), nil, level); err != nil {
				t.Fatal(err)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		want := []string{"3 2 77", "3 3 0", "3 3 3000", "3 3 1", "3 0 0"}
		if !slices.Equal(got, want) {
			t.Errorf("the near node was asked %q, want %q", got, want)
		}
		if n := len(leader.requests()); n != 1 {
			t.Errorf("the leader was asked %d times, want once", n)
		}
	})
}

// TestEndedContextSendsNothing writes with a context that has ended: none of the writes is sent, and the error says so.
func TestEndedContextSendsNothing(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		table := &sessions{answer: echo}
		c := open(t, serve(t, table.serve), serve(t, table.serve))
		s, err := c.OpenSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		before := len(table.got())
		for range 50 {
			_, inSession := s.Do(ctx, []byte("x"))
			_, plain := c.Write(ctx, []byte("x"))
			for _, err := range []error{inSession, plain} {
				if !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknown) {
					t.Fatalf("%v, want one that is definite", err)
				}
			}
		}
		if _, err := s.Do(t.Context(), []byte("last")); err != nil {
			t.Fatal(err)
		}
		if n := len(table.got()) - before; n != 1 {
			t.Errorf("%d writes were sent, want the last one alone", n)
		}
	})
}

// TestCloseOfASessionCanBeRepeated closes a session with an ended context, which reaches no node, and then closes it again.
func TestCloseOfASessionCanBeRepeated(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		s, table := openSession(t, 1, echo)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if err := s.Close(ended); !errors.Is(err, client.ErrUnavailable) {
			t.Fatalf("%v, want ErrUnavailable", err)
		}
		for range 2 {
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(table.closed, []uint64{41}) {
			t.Errorf("closed %v, want session 41 once", table.closed)
		}
	})
}

// echoes answers each command with itself, and keeps it.
type echoes struct {
	statemachine.Machine
	applied []string
}

func (m *echoes) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	m.applied = append(m.applied, string(command))
	return command, nil
}

// TestSessionWithTheIDOfAForgottenOne has a cluster that was recovered give a new session the id of one that it has lost. The
// client of that one still writes.
func TestSessionWithTheIDOfAForgottenOne(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		machine := &echoes{}
		stage := apply.New(adapter.New(machine))
		stage.Init(apply.Position{Members: &pb.ConfState{Voters: []uint64{1}}}, nil)
		enter := func(c replica.Command) (reply wire.Frame) {
			var scratch []byte
			scratch = append(scratch, 2)                  // the format of an entry
			scratch = append(scratch, make([]byte, 8)...) // its time
			scratch = append(scratch, 1, 0, 0, 0)         // commands
			scratch = replica.AppendCommand(scratch, c)
			err := stage.ApplyEntry(&pb.Entry{Index: new(stage.Index() + 1), Data: scratch}, nil, func(_ int, answer []byte, refusal error) {
				reply.Payload = answer
				if errors.Is(refusal, apply.ErrSequenceTooOld) {
					reply.Status = wire.SequenceTooOld
				} else if refusal != nil {
					t.Error(refusal)
				}
			})
			if err != nil {
				t.Error(err)
			}
			return reply
		}
		enter(replica.Command{System: true, Data: apply.OpenSession()})
		c := open(t, serve(t, func(_ int, request wire.Frame) wire.Frame {
			switch request.Kind {
			case wire.OpenSession:
				return wire.Frame{Payload: wire.AppendSession(nil, 1)}
			case wire.CloseSession:
				return enter(replica.Command{System: true, Data: apply.CloseSession(request.Session)})
			}
			return enter(replica.Command{Session: request.Session, Sequence: request.Sequence, Acked: request.Acked,
				Data: request.Payload})
		}))
		var sessions [2]*client.Session
		for i := range sessions {
			s, err := c.OpenSession(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			sessions[i] = s
		}
		forgotten, present := sessions[0], sessions[1]
		write := func(s *client.Session, command string) {
			t.Helper()
			if r, err := s.Do(t.Context(), []byte(command)); err != nil || string(r.Answer) != command {
				t.Errorf("%s is answered with %q, %v", command, r.Answer, err)
			}
		}
		write(forgotten, "a")
		write(present, "b")
		if _, err := forgotten.Do(t.Context(), []byte("c")); !errors.Is(err, client.ErrSessionExpired) {
			t.Errorf("the forgotten session: %v", err)
		}
		if err := forgotten.Close(t.Context()); err != nil {
			t.Error(err)
		}
		write(present, "d")
		if want := []string{"a", "b", "d"}; !slices.Equal(machine.applied, want) {
			t.Errorf("applied %q, want %q", machine.applied, want)
		}
	})
}
