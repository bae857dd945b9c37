package client

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// halfBroken is a socket that the node has closed: writes and deadlines fail, as on a net.Pipe, while
// a read still waits for what the node sent before.
type halfBroken struct {
	net.Conn
	incoming *io.PipeReader
}

var errBrokenPipe = errors.New("broken pipe")

func (c halfBroken) Read(b []byte) (int, error)       { return c.incoming.Read(b) }
func (c halfBroken) Write([]byte) (int, error)        { return 0, errBrokenPipe }
func (c halfBroken) SetWriteDeadline(time.Time) error { return errBrokenPipe }
func (c halfBroken) SetReadDeadline(time.Time) error  { return errBrokenPipe }
func (c halfBroken) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (c halfBroken) Close() error                     { return c.incoming.Close() }

// failWrite returns a request whose write has failed, and the source of its connection's reads.
// It must run in a synctest bubble.
func failWrite(t *testing.T) (flight, io.Writer) {
	incoming, node := io.Pipe()
	o := Options{Timeout: time.Minute, ReplyBytes: 1 << 20, cluster: new(atomic.Pointer[wire.Lineage])}
	c := newConnection(halfBroken{incoming: incoming}, o, 0, func(*leaderMonitor) {})
	t.Cleanup(c.close)

	f, err := c.send(t.Context(), wire.Frame{Kind: wire.Write}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait()

	return f, node
}

// TestNothingIsSentAfterAFailedWrite makes a request after a write on the connection has failed. The client must report the new
// request as not sent.
func TestNothingIsSentAfterAFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, _ := failWrite(t)

		f, err := first.conn.send(t.Context(), wire.Frame{Kind: wire.Write}, nil, nil)
		if err == nil {
			_, err = f.wait(t.Context(), nil)
		}
		if !errors.Is(err, errNotSent) {
			t.Errorf("got %v, want errNotSent", err)
		}
	})
}

// A node that turns a client away closes the connection, so the writer can fail before the reader
// has seen the reason.
func TestFailedWriteDoesNotHideTheNodesReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, node := failWrite(t)

		_, _ = io.WriteString(node, "-ERR max number of clients reached\r\n")
		_, err := f.wait(t.Context(), nil)
		if !errors.Is(err, errNotSent) || !errors.Is(err, turnedAway("ERR max number of clients reached")) {
			t.Errorf("got %v, want errNotSent with the node's reason", err)
		}
	})
}

// If the reader receives nothing, the request soon ends with the write's error and an unknown outcome.
func TestFailedWriteEndsTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := failWrite(t)

		start := time.Now()
		_, err := f.wait(t.Context(), nil)
		if !errors.Is(err, errBrokenPipe) || errors.Is(err, errNotSent) || time.Since(start) > silenceStep {
			t.Errorf("got %v after %v, want the write's error within %v", err, time.Since(start), silenceStep)
		}
	})
}

// The client discovers so many nodes that it evicts those without a connection. It must not evict a stopping node that is still
// processing a request.
func TestPeerEvictionKeepsInflightRequests(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		var firstID uint64
		reply := func(conn net.Conn, id uint64, status wire.Status) {
			_, _ = conn.Write(wire.AppendFrame(nil, wire.Frame{ID: id, Kind: wire.Reply, Status: status}))
		}
		more := make(chan struct{})
		address := serveOneConn(t, func(conn net.Conn, f wire.Frame) {
			if firstID == 0 {
				firstID = f.ID
				return
			}
			reply(conn, f.ID, wire.Closed)
			<-more
			reply(conn, firstID, wire.OK)
		})
		c := open(t, Options{Addresses: []string{address}})
		p, err := c.peerAt(address)
		if err != nil {
			t.Fatal(err)
		}
		f, err := p.send(t.Context(), wire.Frame{Kind: wire.Write}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if r, err := p.roundTrip(t.Context(), wire.Frame{Kind: wire.Write}); err != nil || r.Status != wire.Closed {
			t.Fatal(r.Status, err)
		}
		for i := range hintsMax + 1 {
			if _, err := c.peerAt(fmt.Sprintf("hint:%d", i)); err != nil {
				t.Fatal(err)
			}
		}
		close(more)
		if r, err := p.wait(t.Context(), f, nil); err != nil || r.Status != wire.OK {
			t.Errorf("in-flight request = %v, %v; want OK", r.Status, err)
		}
	})
}

// The nearest node drops the client's login but accepts a new one, so reads stay on that node.
func TestReauthenticationDoesNotFailOver(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		l := nettest.Listen(t)
		var served sync.WaitGroup
		defer served.Wait()
		defer l.Close()
		served.Go(func() {
			for logins := 0; ; logins++ {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				served.Go(func() {
					defer conn.Close()
					if wire.ReadPreamble(conn) != nil {
						return
					}
					for {
						f, err := wire.ReadFrame(conn, 1<<20)
						if err != nil {
							return
						}
						r := wire.Frame{ID: f.ID, Kind: wire.Reply}
						if !f.IsLogin() && logins == 0 {
							r.Status, r.Payload = wire.Refused, []byte("NOAUTH Authentication required.")
						}
						_, _ = conn.Write(wire.AppendFrame(nil, r))
					}
				})
			}
		})
		near := l.Addr().String()
		far := serveOneConn(t, func(conn net.Conn, f wire.Frame) {
			_, _ = conn.Write(wire.AppendFrame(nil, wire.Frame{ID: f.ID, Kind: wire.Reply}))
		})
		c := open(t, Options{Addresses: []string{near, far}, Password: "x"})
		defer c.Close() // before the node stops
		if _, err := c.first.Read(t.Context(), nil, Stale(0)); err != nil {
			t.Fatal(err)
		}
		if got := c.first.near.next(); got != near {
			t.Error("reads moved away from the nearest node, which accepts the login")
		}
	})
}
