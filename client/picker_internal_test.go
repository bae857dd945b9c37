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

// Reads that any node can serve fail back to the first address once that node recovers. Writes stay with the leader.
func TestPickerFailsBackToNearestNode(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		respond := func(conn net.Conn, f wire.Frame) {
			_, _ = conn.Write(wire.AppendFrame(nil, wire.Frame{ID: f.ID, Kind: wire.Reply}))
		}
		first, second := serveOneConn(t, respond), serveOneConn(t, respond)
		c := open(t, Options{Addresses: []string{first, second, nettest.Address(t)}})
		near, leader := &c.first.near, &c.first.leader
		for _, r := range []*picker{near, leader} {
			r.failOver(first)
			if got := r.next(); got != second {
				t.Errorf("next() after failover = %s, want the second address", got)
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
			t.Errorf("read target after the failback delay = %s, want the first address", got)
		}
		if got := leader.next(); got != second {
			t.Errorf("write target after the failback delay = %s, want the unchanged leader", got)
		}
	})
}

// The nearest node is permanently unreachable. Probing it must not delay a read.
func TestFailbackDoesNotDelayReads(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		silent := nettest.Listen(t) // accepts connections but never responds
		defer silent.Close()
		other := serveOneConn(t, func(conn net.Conn, f wire.Frame) {
			_, _ = conn.Write(wire.AppendFrame(nil, wire.Frame{ID: f.ID, Kind: wire.Reply}))
		})
		c := open(t, Options{Addresses: []string{silent.Addr().String(), other}})
		near := &c.first.near
		near.failOver(silent.Addr().String())
		near.mu.switchedAt = near.mu.switchedAt.Add(-failbackDelay)
		ctx, cancel := context.WithTimeout(t.Context(), silenceStep/10) // a few round trips
		defer cancel()
		if _, err := c.first.Read(ctx, nil, Stale(0)); err != nil {
			t.Errorf("Read = %v, want an immediate response from the second node", err)
		}
	})
}

// A request that times out reports the last real failure, not just the context's error.
func TestContextErrorDoesNotMaskLastError(t *testing.T) {
	c := open(t, Options{Addresses: []string{"127.0.0.1:1"}})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	reason := errors.New("unknown authority")
	a := attempts{picker: &c.first.leader, lastErr: reason}
	if _, done, err := c.first.attempt(ctx, &a); done || a.lastErr != reason {
		t.Errorf("lastErr = %v after error %v, want it unchanged", a.lastErr, err)
	}
	dialTimeout := &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
	if _, done, err := a.failed(dialTimeout, false); done || a.lastErr != reason {
		t.Errorf("after a dial timeout: lastErr = %v, error %v; want lastErr unchanged", a.lastErr, err)
	}
}

// A partitioned leader cannot determine the outcome of a write, and could not commit the next one either.
func TestPickerFailsOverAfterUnknownOutcome(t *testing.T) {
	const partitioned, second, leader = "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"
	for _, test := range []struct{ named, next string }{{"", second}, {leader, leader}} {
		c := open(t, Options{Addresses: []string{partitioned, second, leader}})
		a := attempts{picker: &c.first.leader, request: wire.Frame{Kind: wire.Write}}
		reply := wire.Frame{Kind: wire.Reply, Status: wire.Unknown, Leader: test.named}
		if _, done, err := c.first.handleResult(&a, partitioned, reply, nil); !done || !errors.Is(err, ErrUnknown) {
			t.Fatalf("handleResult = %v, %v; want true, ErrUnknown", done, err)
		}
		if got := a.picker.next(); got != test.next {
			t.Errorf("leader hint %q: next() = %s, want %s", test.named, got, test.next)
		}
	}
}
