package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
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

// table is a fake group with a real session table. It echoes each command.
type table struct {
	mu      sync.Mutex
	machine echoes
	stage   *apply.State
	opened  int
	// fault, if set, may modify a reply after the request was applied. It is called with mu held.
	fault func(request wire.Frame, reply *wire.Frame)
}

func newTable(fault func(g *table, request wire.Frame, reply *wire.Frame)) *table {
	g := &table{}
	if fault != nil {
		g.fault = func(request wire.Frame, reply *wire.Frame) { fault(g, request, reply) }
	}
	g.stage = apply.New(adapter.New(&g.machine))
	g.dropSessions()
	return g
}

// dropSessions drops all sessions, as a restore may. Their IDs are then reused.
func (g *table) dropSessions() {
	g.stage.Init(apply.Position{Members: &pb.ConfState{Voters: []uint64{1}}}, nil)
}

func (g *table) serve(_ int, request wire.Frame) (reply wire.Frame) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := replica.Command{Session: request.Session, Sequence: request.Sequence, Acked: request.Acked, Data: request.Payload}
	switch request.Kind {
	case wire.Read:
		return reply
	case wire.OpenSession:
		g.opened++
		c = replica.Command{System: true, Data: apply.OpenSession()}
	case wire.CloseSession:
		c = replica.Command{System: true, Data: apply.CloseSession(request.Session)}
	}
	head := []byte{2, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0} // format, time, number of commands
	entry := &pb.Entry{Index: new(g.stage.Index() + 1), Data: replica.AppendCommand(head, c)}
	if err := g.stage.ApplyEntry(entry, nil, func(_ int, response []byte, rejection error) {
		reply.Payload, reply.Status = response, map[error]wire.Status{apply.ErrSessionExpired: wire.SessionExpired,
			apply.ErrSequenceTooOld: wire.SequenceTooOld, apply.ErrSessionFull: wire.SessionFull}[rejection]
	}); err != nil {
		panic(err)
	}
	if g.fault != nil {
		g.fault(request, &reply)
	}
	return reply
}

// want checks the numbers of applied commands, opened sessions (unless -1) and open sessions, and that no command was applied twice.
func (g *table) want(t *testing.T, applied, opened, open int) {
	t.Helper()
	time.Sleep(time.Second) // virtual time; lets background requests arrive
	g.mu.Lock()
	defer g.mu.Unlock()
	seen := map[string]bool{}
	for _, c := range g.machine.applied {
		if seen[c] {
			t.Fatalf("%.20s was applied twice", c)
		}
		seen[c] = true
	}
	all, _ := g.stage.Sessions()
	if len(seen) != applied || opened >= 0 && g.opened != opened || all != open {
		t.Errorf("%d applied, %d sessions opened, %d open; want %d, %d, %d", len(seen), g.opened, all, applied, opened, open)
	}
}

func command(a ...any) statemachine.Request {
	return statemachine.Request{Command: fmt.Append(nil, a...)}
}

func mustCall(t *testing.T, c statemachine.Caller, r statemachine.Request) {
	t.Helper()
	if response, err := c.Call(t.Context(), r); err != nil || string(response) != string(r.Command) {
		t.Errorf("Call(%.20s) = %.20q, %v; want the command echoed", r.Command, response, err)
	}
}

// everyNth replaces the status of every nth reply.
func everyNth(n int, status wire.Status) func(*table, wire.Frame, *wire.Frame) {
	replies := 0
	return func(_ *table, _ wire.Frame, reply *wire.Frame) {
		if replies++; replies%n == 0 {
			reply.Status = status
		}
	}
}

func TestCallsShareOneSessionUntilClose(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		g := newTable(nil)
		c := open(t, serve(t, g.serve))
		if _, err := c.Call(t.Context(), statemachine.Request{IsRead: true}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write(t.Context(), []byte("raw")); err != nil {
			t.Fatal(err)
		}
		g.want(t, 1, 0, 0)
		var writes sync.WaitGroup
		for i := range 100 {
			writes.Go(func() { mustCall(t, c.Group(uint64(i%2)), command(i)) })
		}
		writes.Wait()
		g.want(t, 101, 1, 1)
		_ = c.Close()
		g.want(t, 101, 1, 0)
		if _, err := c.Call(t.Context(), command("late")); !errors.Is(err, client.ErrClosed) {
			t.Errorf("Call after Close = %v, want ErrClosed", err)
		}
	})
}

func TestCallAndStartAreAppliedOnce(t *testing.T) {
	for _, status := range []wire.Status{hangUp, wire.Unknown} {
		nettest.Virtual(t, func(t *testing.T) {
			g := newTable(everyNth(3, status))
			c := open(t, serve(t, g.serve), serve(t, g.serve))
			var started []statemachine.Pending
			for i := range 20 {
				mustCall(t, c, command("call", i))
				started = append(started, c.Start(t.Context(), command("start", i)))
			}
			for i, p := range started {
				if response, err := p.Wait(t.Context()); err != nil || string(response) != fmt.Sprint("start", i) {
					t.Errorf("start %d: %q, %v", i, response, err)
				}
			}
			g.want(t, 40, 1, 1)
		})
	}
}

func TestAtMostOnceOpensNoSession(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		g := newTable(everyNth(1, hangUp))
		c := openWith(t, client.Options{Addresses: []string{serve(t, g.serve).address}, AtMostOnce: true})
		if _, err := c.Call(t.Context(), command("x")); !errors.Is(err, client.ErrUnknown) {
			t.Errorf("got %v, want ErrUnknown", err)
		}
		g.want(t, 1, 0, 0)
	})
}

// A client opens a new session when the cluster has dropped its old one, even if another client has been assigned the old ID.
func TestLostSessionIsReplaced(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		g := newTable(func(g *table, request wire.Frame, _ *wire.Frame) {
			if strings.HasPrefix(string(request.Payload), "forget") && len(g.machine.applied) < 3 && request.Session == 1 {
				g.dropSessions()
			}
		})
		n := serve(t, g.serve)
		first, second := open(t, n), open(t, n)
		mustCall(t, first, command("forget"))
		mustCall(t, first, command("forget again"))
		g.want(t, 2, 2, 0)
		mustCall(t, second, command("a"))
		mustCall(t, first, command("b"))
		mustCall(t, second, command("c"))
		g.want(t, 5, 4, 2)
	})
}

// Callers treat every error except ErrUnknown as "not applied", and may test for errors in any order.
func TestUnknownOutcomeMatchesNoOtherError(t *testing.T) {
	for _, then := range []wire.Status{wire.SessionExpired, wire.NoLeader, wire.Refused, wire.TooLarge} {
		nettest.Virtual(t, func(t *testing.T) {
			status := hangUp
			g := newTable(func(_ *table, request wire.Frame, reply *wire.Frame) {
				if request.Kind == wire.Write {
					reply.Status, status = status, then
				}
			})
			_, err := open(t, serve(t, g.serve)).Call(t.Context(), command("x"))
			if !errors.Is(err, client.ErrUnknown) || errors.Is(err, context.DeadlineExceeded) != (then == wire.NoLeader) {
				t.Errorf("%v: %v, want ErrUnknown", then, err)
			}
			for _, other := range []error{client.ErrSessionExpired, client.ErrUnavailable, client.ErrRefused, client.ErrTooLarge} {
				if errors.Is(err, other) {
					t.Errorf("%v: %v matches %v", then, err, other)
				}
			}
			g.want(t, 1, 1, 1)
		})
	}
}

func TestWriteSucceedsWhenEverySessionIsEvicted(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		g := newTable(func(g *table, _ wire.Frame, _ *wire.Frame) { g.dropSessions() })
		mustCall(t, open(t, serve(t, g.serve)), command("x"))
		g.want(t, 1, 3, 0)
	})
}

// The client replaces an idle session before writing, because the cluster may have dropped it. The write can then be retried after a
// lost reply.
func TestIdleSessionIsNotReused(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		isLost := false
		g := newTable(func(g *table, request wire.Frame, reply *wire.Frame) {
			if string(request.Payload) == "b" && !isLost {
				reply.Status, isLost = wire.Unknown, true
			}
		})
		n := serve(t, g.serve)
		c := open(t, n)
		mustCall(t, c, command("a"))
		time.Sleep(2 * time.Minute)
		g.serve(0, wire.Frame{Kind: wire.CloseSession, Request: wire.Request{Session: 1}})
		mustCall(t, c, command("b"))
		time.Sleep(2 * time.Minute)
		mustCall(t, c, command("c"))
		g.want(t, 3, 3, 1)
	})
}

func TestStartWithoutWait(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		g := newTable(nil)
		c := openWith(t, client.Options{Addresses: []string{serve(t, g.serve).address}, Inflight: 100})
		for i := range 3000 {
			c.Start(t.Context(), command(i))
		}
		g.want(t, 3000, 1, 1)
	})
}

// A write with an unknown outcome blocks its session's window until Wait. Writes must continue even if more sessions are
// blocked than the client's pool holds.
func TestBlockedWindowsDoNotStallWrites(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		const writes = 20 * 1024
		g := newTable(everyNth(1000, wire.Unknown))
		c := open(t, serve(t, g.serve))
		var started []statemachine.Pending
		for i := range writes {
			started = append(started, c.Start(t.Context(), command(i)))
		}
		for i, p := range started {
			if response, err := p.Wait(t.Context()); err != nil || string(response) != fmt.Sprint(i) {
				t.Fatalf("write %d: %q, %v", i, response, err)
			}
		}
		g.want(t, writes, -1, 8)
	})
}

func TestLargeResponses(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		g := newTable(everyNth(10, wire.Unknown))
		c := open(t, serve(t, g.serve))
		large := strings.Repeat("x", 200<<10)
		var writes sync.WaitGroup
		for i := range 40 {
			writes.Go(func() { mustCall(t, c, command(i, large)) })
		}
		writes.Wait()
		g.mu.Lock()
		defer g.mu.Unlock()
		if n := len(g.machine.applied); n != 40 {
			t.Errorf("%d writes were applied, want 40", n)
		}
	})
}

func TestCloseDoesNotWaitLongForSessions(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		g, held := newTable(nil), make(chan struct{})
		defer close(held)
		c := open(t, serve(t, func(number int, request wire.Frame) wire.Frame {
			if request.Kind == wire.CloseSession {
				<-held
			}
			return g.serve(number, request)
		}))
		for group := range uint64(5) {
			mustCall(t, c.Group(group), command(group))
		}
		start := time.Now()
		if _ = c.Close(); time.Since(start) > 500*time.Millisecond {
			t.Errorf("Close took %v, want at most 500ms", time.Since(start))
		}
	})
}

// If opening a session has an unknown outcome, the write itself was never sent. It must fail with ErrUnavailable, not ErrUnknown.
func TestFailedSessionOpenReturnsUnavailable(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		g := newTable(everyNth(1, wire.Unknown))
		c := open(t, serve(t, g.serve))
		start := time.Now()
		p := c.Start(t.Context(), command("x"))
		if time.Since(start) > time.Second {
			t.Errorf("Start took %v, want at most 1s", time.Since(start))
		}
		if _, err := p.Wait(t.Context()); !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknown) {
			t.Errorf("got %v, want ErrUnavailable", err)
		}
	})
}

func TestPermissionErrorNamesTheCommand(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := open(t, serve(t, func(_ int, request wire.Frame) wire.Frame {
			return wire.Frame{Status: wire.Refused, Payload: fmt.Appendf(nil, "NOPERM no permission for '%s'", request.Payload)}
		}))
		if _, err := c.Call(t.Context(), command("pay")); !errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), "'pay'") {
			t.Errorf("Call = %v, want ErrRefused for pay", err)
		}
	})
}
