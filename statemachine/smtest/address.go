package smtest

import (
	"net"
	"sync"
	"testing"
)

// door is an address that a node keeps while the test runs. The port is held while the node is down too, so that no other
// program takes it: connections are refused then.
type door struct {
	listener  net.Listener
	accepting sync.WaitGroup
	mu        sync.Mutex
	entry     *entry // of the running node; nil while it is down
}

func newDoor(t testing.TB) *door {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := &door{listener: l}
	d.accepting.Go(d.accept)
	return d
}

func (d *door) address() string { return d.listener.Addr().String() }

func (d *door) accept() {
	for {
		conn, err := d.listener.Accept()
		if err != nil {
			return
		}
		d.mu.Lock()
		e := d.entry
		d.mu.Unlock()
		if e == nil || !e.admit(conn) {
			_ = conn.(*net.TCPConn).SetLinger(0) // a reset: nothing has been read
			_ = conn.Close()
		}
	}
}

// open returns a listener for a node that starts.
func (d *door) open() net.Listener {
	e := &entry{address: d.listener.Addr(), conns: make(chan net.Conn), served: make(chan struct{}),
		closed: make(chan struct{})}
	d.mu.Lock()
	d.entry = e
	d.mu.Unlock()
	return e
}

func (d *door) close() {
	_ = d.listener.Close()
	d.accepting.Wait()
}

// entry is what a running node listens at.
type entry struct {
	address       net.Addr
	conns         chan net.Conn
	served        chan struct{} // closed by the first Accept
	closed        chan struct{}
	serve, finish sync.Once
}

// admit gives the node a connection. A node that does not accept any yet, or no more, refuses it.
func (e *entry) admit(c net.Conn) bool {
	select {
	case <-e.served:
	default:
		return false
	}
	select {
	case e.conns <- c:
		return true
	case <-e.closed:
		return false
	}
}

func (e *entry) Accept() (net.Conn, error) {
	e.serve.Do(func() { close(e.served) })
	select {
	case c := <-e.conns:
		return c, nil
	case <-e.closed:
		return nil, net.ErrClosed
	}
}

func (e *entry) Close() error {
	e.finish.Do(func() { close(e.closed) })
	return nil
}

func (e *entry) Addr() net.Addr { return e.address }
