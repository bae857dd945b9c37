package client

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// halfBroken is a socket whose writes fail while a read still blocks, so the connection ends some time after the failed write.
type halfBroken struct {
	net.Conn
	failed chan struct{} // closed after a write has failed
	ended  chan struct{}
	end    func()
}

func newHalfBroken() *halfBroken {
	c := &halfBroken{failed: make(chan struct{}), ended: make(chan struct{})}
	c.end = sync.OnceFunc(func() { close(c.ended) })
	return c
}

func (c *halfBroken) Write([]byte) (int, error)        { return 0, errors.New("broken pipe") }
func (c *halfBroken) SetWriteDeadline(time.Time) error { return nil }
func (c *halfBroken) RemoteAddr() net.Addr             { return &net.TCPAddr{} }

func (c *halfBroken) Read([]byte) (int, error) {
	<-c.ended
	return 0, os.ErrDeadlineExceeded
}

func (c *halfBroken) SetReadDeadline(time.Time) error {
	close(c.failed)
	return nil
}

func (c *halfBroken) Close() error {
	c.end()
	return nil
}

// TestNothingIsSentAfterAFailedWrite makes a request after a write on the connection has failed. The client must report the new
// request as not sent.
func TestNothingIsSentAfterAFailedWrite(t *testing.T) {
	socket := newHalfBroken()
	o := Options{Timeout: time.Minute, ReplyBytes: 1 << 20, cluster: new(atomic.Pointer[wire.Lineage])}
	c := newConnection(socket, o, 0, func(*leaderMonitor) {})
	defer c.close()
	if _, err := c.send(t.Context(), wire.Frame{Kind: wire.Write}, nil, nil); err != nil {
		t.Fatal(err)
	}
	<-socket.failed
	f, err := c.send(t.Context(), wire.Frame{Kind: wire.Write}, nil, nil)
	if err == nil {
		socket.end()
		_, err = f.wait(t.Context(), nil)
	}
	if !errors.Is(err, errNotSent) {
		t.Errorf("got %v, want errNotSent", err)
	}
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
