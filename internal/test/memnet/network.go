// Package memnet is an in-process network for tests that use the virtual clock of testing/synctest, which does not advance while
// a goroutine is blocked on a real socket.
//
// Like TCP connections, its connections have bounded buffers and support deadlines and half-close. Delivery has a latency;
// otherwise a client that writes in a loop would keep the clock from advancing. [Network.Drop] injects faults.
package memnet

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// Latency is the one-way delay of data and of close notifications.
	Latency = 500 * time.Microsecond
	// BufferBytes is the buffer size of each direction of a connection. Writes block when the buffer is full.
	BufferBytes = 1 << 20

	backlog = 1024 // capacity of the accept queue
)

// Network connects dialers and listeners by their addresses. The zero value is ready to use. It is safe for concurrent use.
type Network struct {
	// Jitter gives each write a random latency: none for half of them, up to four times Latency for the others. Without latency
	// a message can overtake a goroutine that is still running, as on a busy machine. Set it before the first Dial.
	Jitter bool
	// PeerLatency is added to the latency of data between hosts other than ClientHost. Set it before the first Dial.
	PeerLatency time.Duration

	filter atomic.Pointer[filter]

	mu        sync.Mutex
	ports     uint32 // number of ports allocated
	listeners map[string]*listener
	hosts     map[string]uint64 // by address
	dials     uint64
}

// Address allocates an unused address.
func (n *Network) Address() string { return n.nextAddress().String() }

// nextAddress allocates ports above 1023 in order, and moves to the next host in 127.0.0.0/8 when they run out.
func (n *Network) nextAddress() *net.TCPAddr {
	const first, perHost = 1024, 1<<16 - 1024
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports++
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(1+n.ports/perHost)), Port: int(first + n.ports%perHost)}
}

// Listen listens on an ip:port address. The address can be reused after the listener is closed.
func (n *Network) Listen(address string) (net.Listener, error) {
	parsed, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	l := &listener{network: n, address: net.TCPAddrFromAddrPort(parsed), pending: make(chan *conn, backlog)}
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

// Dial connects to a listener. As with TCP, it returns before Accept is called, and fails with ECONNREFUSED if there is no
// listener.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	return n.dial(ctx, ClientHost, address)
}

func (n *Network) dial(ctx context.Context, from uint64, address string) (net.Conn, error) {
	n.mu.Lock()
	n.dials++
	header := Packet{From: from, To: n.hosts[address], Connection: n.dials}
	n.mu.Unlock()

	if err := n.handshake(ctx, header); err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}

	local := n.nextAddress()
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.listeners[address]; l != nil {
		client, server := newConns(n, header, local, l.address)
		select {
		case l.pending <- server:
			return client, nil
		default:
		}
	}
	parsed, _ := netip.ParseAddrPort(address) // used only in the error message
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(parsed), Err: syscall.ECONNREFUSED}
}

// handshake waits until a packet has passed the filter in each direction, and then for Latency.
func (n *Network) handshake(ctx context.Context, header Packet) error {
	done := make(chan struct{})
	n.transmit(header, func() {
		n.transmit(header.reverse(), func() {
			time.AfterFunc(Latency, func() { close(done) })
		})
	})

	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (n *Network) latency(p Packet) time.Duration {
	if len(p.Data) == 0 {
		return Latency
	}

	latency := Latency
	if n.Jitter {
		latency = max(0, rand.N(8*Latency)-4*Latency)
	}
	if p.IsPeer() {
		latency += n.PeerLatency
	}
	return latency
}

// DialContext is Dial with the signature of [net.Dialer.DialContext].
func (n *Network) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return n.Dial(ctx, address)
}

type listener struct {
	network *Network
	address *net.TCPAddr
	pending chan *conn // network.mu must be held to send or close
}

func (l *listener) Accept() (net.Conn, error) {
	c, open := <-l.pending
	if !open {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.address, Err: net.ErrClosed}
	}
	return c, nil
}

// Close also closes the connections in the accept queue.
func (l *listener) Close() error {
	n := l.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[l.address.String()] != l {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.address, Err: net.ErrClosed}
	}
	delete(n.listeners, l.address.String())
	close(l.pending)
	for c := range l.pending {
		_ = c.Close() // the first Close never fails
	}
	return nil
}

func (l *listener) Addr() net.Addr { return l.address }
