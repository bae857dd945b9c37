package client

import (
	"context"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// TestRouteReturnsToTheNearestNode checks that reads that any node can answer go back to the first address once that node works
// again. Writes stay with the leader.
func TestRouteReturnsToTheNearestNode(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		answer := func(conn net.Conn, f wire.Frame) {
			_, _ = conn.Write(wire.AppendFrame(nil, wire.Frame{ID: f.ID, Kind: wire.Reply}))
		}
		first, second := answerOne(t, answer), answerOne(t, answer)
		c := open(t, Options{Addresses: []string{first, second, nettest.Address(t)}})
		near, leader := &c.first.near, &c.first.leader
		for _, r := range []*picker{near, leader} {
			r.failOver(first)
			if got := r.next(); got != second {
				t.Errorf("the next request goes to %s, which is not the next address", got)
			}
			r.mu.switchedAt = r.mu.switchedAt.Add(-failbackDelay - time.Second)
		}
		for _, level := range []ReadLevel{Stale(0), Linearizable} {
			if _, err := c.first.Read(t.Context(), nil, level); err != nil {
				t.Fatal(err)
			}
		}
		c.goroutines.Wait()
		if got := near.next(); got != first {
			t.Errorf("after a while a near read goes to %s", got)
		}
		if got := leader.next(); got != second {
			t.Errorf("after a while a write goes to %s, and the leader has not moved", got)
		}
	})
}

// TestReturnCostsNoRead has the nearest node unreachable for good. Retrying that node must not delay a read.
func TestReturnCostsNoRead(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		silent := nettest.Listen(t) // connections are made, and nothing answers
		defer silent.Close()
		other := answerOne(t, func(conn net.Conn, f wire.Frame) {
			_, _ = conn.Write(wire.AppendFrame(nil, wire.Frame{ID: f.ID, Kind: wire.Reply}))
		})
		c := open(t, Options{Addresses: []string{silent.Addr().String(), other}})
		near := &c.first.near
		near.failOver(silent.Addr().String())
		near.mu.switchedAt = near.mu.switchedAt.Add(-failbackDelay)
		ctx, cancel := context.WithTimeout(t.Context(), silenceStep/10) // a few round trips
		defer cancel()
		if _, err := c.first.Read(ctx, nil, Stale(0)); err != nil {
			t.Errorf("the second node answers at once, and the read ended with %v", err)
		}
	})
}

// TestEndedContextHidesNoReason checks that a request that runs out of time reports the last real failure, and not just the
// ended context.
func TestEndedContextHidesNoReason(t *testing.T) {
	c := open(t, Options{Addresses: []string{"127.0.0.1:1"}})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	reason := errors.New("unknown authority")
	a := attempts{picker: &c.first.leader, lastErr: reason}
	if _, done, err := c.first.attempt(ctx, &a); done || a.lastErr != reason {
		t.Errorf("the reason is now %v, after %v", a.lastErr, err)
	}
	cutShort := &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
	if _, done, err := a.failed(cutShort, false); done || a.lastErr != reason {
		t.Errorf("after a dial that was cut short the reason is %v, and the request ended with %v", a.lastErr, err)
	}
}

// A leader that is cut off from the others cannot tell the outcome of a write, and could not commit the next one either.
func TestRouteLeavesANodeThatKnowsNeitherOutcomeNorLeader(t *testing.T) {
	const cutOff, second, leader = "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"
	for _, test := range []struct{ named, next string }{{"", second}, {leader, leader}} {
		c := open(t, Options{Addresses: []string{cutOff, second, leader}})
		a := attempts{picker: &c.first.leader, request: wire.Frame{Kind: wire.Write}}
		reply := wire.Frame{Kind: wire.Reply, Status: wire.Unknown, Leader: test.named}
		if _, done, err := c.first.handleResult(&a, cutOff, reply, nil); !done || !errors.Is(err, ErrUnknown) {
			t.Fatalf("the write ended: %v, with %v", done, err)
		}
		if got := a.picker.next(); got != test.next {
			t.Errorf("after a node that names %q as the leader the next write goes to %s, want %s", test.named, got, test.next)
		}
	}
}
