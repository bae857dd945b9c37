package client

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/deadline"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/statemachine"
)

// open opens a client on the test's network, and closes it when the test ends.
func open(t *testing.T, o Options) *Client {
	t.Helper()
	o.Dialer = nettest.Dialer(t)
	c, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// serveOneConn accepts one connection and calls handle for each request that is not a probe.
func serveOneConn(t *testing.T, handle func(conn net.Conn, request wire.Frame)) (address string) {
	t.Helper()
	l := nettest.Listen(t)
	ended := make(chan struct{})
	t.Cleanup(func() {
		_ = l.Close()
		<-ended
	})
	go func() {
		defer close(ended)
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		if wire.ReadPreamble(conn) != nil {
			return
		}
		for {
			f, err := wire.ReadFrame(conn, 1<<20)
			if err != nil {
				return
			}
			if f.Group != wire.ProbeGroup {
				handle(conn, f)
			}
		}
	}()
	return l.Addr().String()
}

// The first node rejects a session write that was also hedged to the second node. The second node may have applied the write, so
// its outcome is unknown.
func TestRejectedHedgedWriteHasUnknownOutcome(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		second := make(chan struct{})
		reply := func(conn net.Conn, f wire.Frame, status wire.Status) {
			_, _ = conn.Write(wire.AppendFrame(nil, wire.Frame{ID: f.ID, Kind: wire.Reply, Status: status}))
		}
		first := serveOneConn(t, func(conn net.Conn, f wire.Frame) {
			if f.Kind == wire.Read {
				reply(conn, f, wire.OK)
				return
			}
			<-second
			reply(conn, f, wire.Refused)
		})
		other := serveOneConn(t, func(net.Conn, wire.Frame) { close(second) }) // applies the write, but the response is lost
		c := open(t, Options{Addresses: []string{first, other}})
		c.hedges = deadline.Between(0, time.Millisecond)
		if _, err := c.Read(t.Context(), nil); err != nil { // opens the connection to the first node
			t.Fatal(err)
		}
		s := sessionWithID(c.first, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := s.Do(ctx, []byte("x")); !errors.Is(err, ErrUnknown) {
			t.Errorf("got %v, want ErrUnknown: the second node may have applied it", err)
		}
	})
}

// The first node rejects a started write that the second node has received too. The retry must reuse the sequence number without
// acknowledging it, or the cluster could not return the stored response.
func TestHedgedStartKeepsItsSequenceNumber(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		hedged, isRejected := make(chan wire.Frame, 1), false
		first := serveOneConn(t, func(conn net.Conn, f wire.Frame) {
			reply := wire.Frame{ID: f.ID, Kind: wire.Reply, Payload: wire.AppendSession(nil, 1)}
			switch {
			case f.Kind != wire.Write:
			case !isRejected:
				time.Sleep(10 * time.Millisecond)
				reply.Status, isRejected = wire.Overloaded, true
			case len(hedged) == 0:
				t.Error("the write was not hedged")
			default:
				if sent := <-hedged; f.Sequence != sent.Sequence || f.Acked >= f.Sequence {
					t.Errorf("retry = %+v, want the unacknowledged sequence number of %+v", f.Request, sent.Request)
				}
			}
			_, _ = conn.Write(wire.AppendFrame(nil, reply))
		})
		second := serveOneConn(t, func(_ net.Conn, f wire.Frame) { hedged <- f })
		c := open(t, Options{Addresses: []string{first, second}})
		c.hedges = deadline.Between(0, 3*time.Millisecond)
		if _, err := c.Start(t.Context(), statemachine.Request{Command: []byte("x")}).Wait(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
