// Package memnet is a network inside one process, for tests that run on the virtual clock of testing/synctest. That clock
// stands still while a goroutine waits for a real socket.
//
// Connections behave as those of TCP do: they buffer a bounded number of bytes, have deadlines, and can be closed in one
// direction. Bytes take some time to arrive. Without that, clients that write in a loop would never let the clock advance.
package memnet

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

const (
	// Latency is how long bytes, and the end of a connection, take to arrive.
	Latency = 500 * time.Microsecond
	// BufferBytes is how much one direction of a connection holds before a write has to wait.
	BufferBytes = 1 << 20

	backlog = 1024 // connections that wait to be accepted
)

// Network connects dialers and listeners by their addresses. The zero value is ready to use, by any number of goroutines.
type Network struct {
	// Jitter gives each write a random latency: none for half of them, up to four times Latency for the others. Without latency
	// a message can overtake a goroutine that is still running, as on a busy machine. Set it before the first Dial.
	Jitter bool

	mu        sync.Mutex
	ports     uint32 // how many were given out
	listeners map[string]*listener
}

// Address returns an address that this network has not given out before.
func (n *Network) Address() string { return n.nextAddress().String() }

// nextAddress counts through the ports above 1023, and then goes on with the next host of 127.0.0.0/8.
func (n *Network) nextAddress() *net.TCPAddr {
	const first, perHost = 1024, 1<<16 - 1024
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports++
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(1+n.ports/perHost)), Port: int(first + n.ports%perHost)}
}

// Listen listens at an address, which is an IP address with a port. After Close another listener may have the address.
func (n *Network) Listen(address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	l := &listener{network: n, address: net.TCPAddrFromAddrPort(at), waiting: make(chan *conn, backlog)}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[l.address.String()] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: l.address, Err: syscall.EADDRINUSE}
	}
	if n.listeners == nil {
		n.listeners = map[string]*listener{}
	}
	n.listeners[l.address.String()] = l
	return l, nil
}

// Dial connects to a listener. As with TCP, it succeeds before the listener accepts, and is refused where there is none.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	select {
	case <-time.After(Latency):
	case <-ctx.Done():
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
	}
	local := n.nextAddress()
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.listeners[address]; l != nil {
		near, far := newConns(local, l.address, n.latency)
		select {
		case l.waiting <- far:
			return near, nil
		default:
		}
	}
	at, _ := netip.ParseAddrPort(address) // only for the text of the error
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: syscall.ECONNREFUSED}
}

// latency returns how long the next write takes to arrive.
func (n *Network) latency() time.Duration {
	if n.Jitter {
		return max(0, rand.N(8*Latency)-4*Latency)
	}
	return Latency
}

// DialContext is Dial with the signature of [net.Dialer.DialContext].
func (n *Network) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return n.Dial(ctx, address)
}

type listener struct {
	network *Network
	address *net.TCPAddr
	waiting chan *conn // sent to and closed with the mutex of the network held
}

func (l *listener) Accept() (net.Conn, error) {
	c, open := <-l.waiting
	if !open {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.address, Err: net.ErrClosed}
	}
	return c, nil
}

// Close also ends the connections that were not accepted.
func (l *listener) Close() error {
	n := l.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[l.address.String()] != l {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.address, Err: net.ErrClosed}
	}
	delete(n.listeners, l.address.String())
	close(l.waiting)
	for c := range l.waiting {
		_ = c.Close() // the first Close never fails
	}
	return nil
}

func (l *listener) Addr() net.Addr { return l.address }
