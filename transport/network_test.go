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

// networks has the *memnet.Network of each test that runs in virtual time. All other tests use loopback sockets.
var networks sync.Map

// virtual runs a test on a virtual clock and a network in memory. It is for tests in which a timer of the transport could
// change the result.
func virtual(t *testing.T, test func(t *testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		networks.Store(t, &memnet.Network{})
		t.Cleanup(func() { networks.Delete(t) })
		test(t)
	})
}

// listen listens at a new address of the test's network. After Close the address is kept free for the test.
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

// dial connects on the test's network. A socket ignores ctx, which has a time limit: a dial on loopback does not wait.
func dial(ctx context.Context, t testing.TB, address string) (net.Conn, error) {
	if n, ok := networks.Load(t); ok {
		return n.(*memnet.Network).Dial(ctx, address)
	}
	if address == nowhere {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	conn, err := net.Dial("tcp", address)
	return patient(conn), err
}

// patientConn is a socket without deadlines. With them a node would give up its peer when the machine stalls for a few
// seconds. The tests of timeout_test.go check the deadlines.
type patientConn struct{ *net.TCPConn }

func (patientConn) SetDeadline(time.Time) error      { return nil }
func (patientConn) SetReadDeadline(time.Time) error  { return nil }
func (patientConn) SetWriteDeadline(time.Time) error { return nil }

// patient takes the deadlines from a socket, and leaves any other connection as it is.
func patient(conn net.Conn) net.Conn {
	if socket, ok := conn.(*net.TCPConn); ok {
		return patientConn{socket}
	}
	return conn
}

type patientListener struct{ net.Listener }

func (l patientListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return patient(conn), err
}
