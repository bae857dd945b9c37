package transport_test

import (
	"context"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/porttest"
)

// nowhere is an address at which every dial of these tests is refused, without a packet being sent.
const nowhere = "127.0.0.1:1"

// networks holds the *memnet.Network of each test that runs in virtual time. All other tests use loopback sockets.
var networks sync.Map

// virtual runs a test on a virtual clock and an in-memory network. It is for tests in which a transport timer could
// change the result.
func virtual(t *testing.T, test func(t *testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		networks.Store(t, &memnet.Network{})
		t.Cleanup(func() { networks.Delete(t) })
		test(t)
	})
}

// listen listens on a new address in the test's network. The address stays reserved for the test after Close.
func listen(t testing.TB) net.Listener {
	t.Helper()
	var l net.Listener
	var err error
	if n, ok := networks.Load(t); ok {
		l, err = n.(*memnet.Network).Listen(n.(*memnet.Network).Address())
	} else {
		l, err = net.Listen("tcp", porttest.Address(t))
	}
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// dial connects through the test's network. Real sockets ignore the deadline of ctx, because a loopback dial does not block.
func dial(ctx context.Context, t testing.TB, address string) (net.Conn, error) {
	if n, ok := networks.Load(t); ok {
		return n.(*memnet.Network).Dial(ctx, address)
	}
	if address == nowhere {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	conn, err := net.Dial("tcp", address)
	return withoutDeadlines(conn), err
}

// noDeadlineConn is a socket that ignores deadlines, which would disconnect peers when the machine stalls for a few seconds.
// Deadlines are tested in timeout_test.go.
type noDeadlineConn struct{ *net.TCPConn }

func (noDeadlineConn) SetDeadline(time.Time) error      { return nil }
func (noDeadlineConn) SetReadDeadline(time.Time) error  { return nil }
func (noDeadlineConn) SetWriteDeadline(time.Time) error { return nil }

// withoutDeadlines disables the deadlines of a TCP socket, and returns any other connection unchanged.
func withoutDeadlines(conn net.Conn) net.Conn {
	if socket, ok := conn.(*net.TCPConn); ok {
		return noDeadlineConn{socket}
	}
	return conn
}

type noDeadlineListener struct{ net.Listener }

func (l noDeadlineListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return withoutDeadlines(conn), err
}
