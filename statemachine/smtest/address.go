package smtest

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// reservedAddress is an address that a node keeps for the whole test. The port stays bound while the node is down, so
// that no other program takes it; connections are reset then.
type reservedAddress struct {
	listener  net.Listener
	accepting sync.WaitGroup
	current   atomic.Pointer[nodeListener] // of the running node; nil while it is down
}

func reserveAddress(t testing.TB) *reservedAddress {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	a := &reservedAddress{listener: l}
	a.accepting.Go(a.accept)
	return a
}

func (a *reservedAddress) address() string { return a.listener.Addr().String() }

func (a *reservedAddress) accept() {
	for {
		conn, err := a.listener.Accept()
		if err != nil {
			return
		}
		if n := a.current.Load(); n == nil || !n.admit(conn) {
			_ = conn.(*net.TCPConn).SetLinger(0) // a reset: nothing has been read
			_ = conn.Close()
		}
	}
}

// open returns a listener for a node that starts.
func (a *reservedAddress) open() net.Listener {
	n := &nodeListener{address: a.listener.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})}
	a.current.Store(n)
	return n
}

func (a *reservedAddress) close() {
	_ = a.listener.Close()
	a.accepting.Wait()
}

// nodeListener is the listener of one run of a node. It receives connections from a reservedAddress.
type nodeListener struct {
	address   net.Addr
	conns     chan net.Conn
	isServing atomic.Bool // set by the first Accept
	closed    chan struct{}
	finish    sync.Once
}

// admit hands a connection to the node. It reports false before the node's first Accept, and after Close.
func (n *nodeListener) admit(c net.Conn) bool {
	if !n.isServing.Load() {
		return false
	}
	select {
	case n.conns <- c:
		return true
	case <-n.closed:
		return false
	}
}

func (n *nodeListener) Accept() (net.Conn, error) {
	n.isServing.Store(true)
	select {
	case c := <-n.conns:
		return c, nil
	case <-n.closed:
		return nil, net.ErrClosed
	}
}

func (n *nodeListener) Close() error {
	n.finish.Do(func() { close(n.closed) })
	return nil
}

func (n *nodeListener) Addr() net.Addr { return n.address }
