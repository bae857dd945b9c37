package historytest

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/server"
)

// clientHost is the host of all clients. The host of a node is its index.
const clientHost = -1

// network adds latency and packet loss to another network. As in TCP, a dropped packet blocks the later ones of its connection, and
// all arrive once the loss ends.
type network struct {
	inner server.Dialer
	// latency is the additional one-way delay between nodes.
	latency time.Duration
	// hosts maps addresses to hosts. It is constant after the first dial.
	hosts       map[string]int
	connections atomic.Int64

	mu        sync.Mutex
	isDropped func(packet) bool
	// changed is closed and replaced when isDropped changes.
	changed chan struct{}
}

// flow is one direction of a numbered connection between two hosts.
type flow struct{ from, to, connection int }

func (f flow) reverse() flow          { return flow{f.to, f.from, f.connection} }
func (f flow) involves(host int) bool { return f.from == host || f.to == host }

// packet is a chunk of a flow. It has no data if it opens or closes a connection.
type packet struct {
	flow
	data   []byte
	sentAt time.Time
}

func newNetwork(inner server.Dialer, latency time.Duration) *network {
	return &network{inner: inner, latency: latency, hosts: map[string]int{}, changed: make(chan struct{})}
}

// drop selects the packets that are lost from now on. nil selects none.
func (n *network) drop(isDropped func(packet) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.changed)
	n.isDropped, n.changed = isDropped, make(chan struct{})
}

// transmit waits until a packet gets through, and reports false if canceled is closed first.
func (n *network) transmit(p packet, canceled <-chan struct{}) bool {
	for {
		n.mu.Lock()
		isDropped, changed := n.isDropped, n.changed
		n.mu.Unlock()
		if isDropped == nil || !isDropped(p) {
			return true
		}
		select {
		case <-changed:
		case <-canceled:
			return false
		}
	}
}

// relay copies a flow from src to dst, and then closes dst.
func (n *network) relay(dst, src net.Conn, f flow) {
	defer dst.Close()
	inFlight := make(chan packet, 1024)
	go func() {
		defer close(inFlight)
		buffer := make([]byte, 4096)
		for {
			size, err := src.Read(buffer)
			if err != nil {
				return
			}
			inFlight <- packet{f, slices.Clone(buffer[:size]), time.Now()}
		}
	}()
	for p := range inFlight {
		if !f.involves(clientHost) {
			time.Sleep(n.latency - time.Since(p.sentAt))
		}
		n.transmit(p, nil)
		_, _ = dst.Write(p.data) // if dst is closed, the reverse flow closes src
	}
	n.transmit(packet{flow: f}, nil)
}

func (n *network) dialerOf(host int) server.Dialer { return dialer{n, host} }

type dialer struct {
	*network
	host int
}

func (d dialer) DialContext(ctx context.Context, protocol, address string) (net.Conn, error) {
	f := flow{d.host, d.hosts[address], int(d.connections.Add(1))}
	for _, handshake := range []flow{f, f.reverse()} {
		if !d.transmit(packet{flow: handshake}, ctx.Done()) {
			return nil, &net.OpError{Op: "dial", Net: protocol, Err: ctx.Err()}
		}
	}
	inner, err := d.inner.DialContext(ctx, protocol, address)
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	go d.relay(inner, far, f)
	go d.relay(far, inner, f.reverse())
	return relayedConn{near, inner}, nil
}

// relayedConn is a pipe with the addresses of the connection that it is relayed to.
type relayedConn struct {
	net.Conn
	inner net.Conn
}

func (c relayedConn) LocalAddr() net.Addr  { return c.inner.LocalAddr() }
func (c relayedConn) RemoteAddr() net.Addr { return c.inner.RemoteAddr() }
