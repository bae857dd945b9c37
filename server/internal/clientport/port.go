// Package clientport is the client port of a server, up to the point where a [Protocol] takes a connection over. It
// accepts and limits connections, speaks TLS, tells the protocols apart by the first byte, and drains the connections
// when the server stops. While the node has no log to serve from, it is a proxy to another member.
package clientport

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/server/internal/backend"
	"github.com/connectraft/connect/server/internal/socket"
)

// Protocol is a protocol that clients speak on the port.
type Protocol interface {
	// Serve answers a client until the client leaves, a read fails or the protocol ends the connection. It is called on a
	// goroutine of its own for each client. The port closes the connection and releases the buffer afterwards.
	Serve(Client)
}

// Client is a connection that has sent its first bytes.
type Client struct {
	Port *Port
	Conn net.Conn       // with TLS, if the client speaks it
	In   *socket.Buffer // holds the first bytes
	ID   int64          // counts the connections of the port, from 1
}

// Port accepts clients and serves each on a goroutine of its own.
type Port struct {
	backend       *backend.Backend
	binary, redis Protocol
	listener      net.Listener
	Limit         int
	served        sync.WaitGroup // the accepting goroutine and one for each connection

	stop  chan struct{}   // closed by Drain
	ended context.Context // ends with Close
	end   context.CancelFunc

	// See proxy.go. proxied has a token for each client that a member serves.
	proxied chan struct{}
	search  memberSearch

	stalls     stallDetector
	warnedFull time.Time // see reject

	mu struct {
		sync.Mutex
		connections map[net.Conn]struct{}
		accepted    int64 // since the start; numbers the connections
		stopping    bool  // no connection is added any more
	}
}

// New makes a port that takes at most limit connections. Clients that begin with wire.Magic speak binary, all others redis.
func New(b *backend.Backend, l net.Listener, limit int, binary, redis Protocol) *Port {
	limits, files := b.Config.Limits, socket.OpenFiles()
	if limit < limits.Connections {
		b.Logger.Warn("the open file limit is too low for limits.connections; accepting fewer client connections until the limit is raised",
			"connections", limit, "configured", limits.Connections, "open_files", files)
	}
	ended, end := context.WithCancel(context.Background())
	p := &Port{backend: b, binary: binary, redis: redis, listener: l, Limit: limit,
		stop: make(chan struct{}), ended: ended, end: end,
		proxied: make(chan struct{}, socket.ConnectionsFor(2*limit, files)/2), // each has two files open
	}
	p.mu.connections = make(map[net.Conn]struct{})
	return p
}

// Start begins to accept clients.
func (p *Port) Start() {
	p.served.Go(p.accept)
	p.served.Go(func() { p.stalls.run(p.stop) })
}

const (
	acceptPauseMin = 5 * time.Millisecond
	acceptPauseMax = time.Second
)

// accept runs until the listener is closed. Other errors, such as too many open files, are temporary: it pauses, longer
// each time.
func (p *Port) accept() {
	pause := acceptPauseMin
	for {
		conn, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			p.backend.Logger.Warn("failed to accept client connection", "error", err, "pause", pause)
			select {
			case <-time.After(pause):
			case <-p.stop:
			}
			pause = min(2*pause, acceptPauseMax)
			continue
		}
		pause = acceptPauseMin
		if id, ok := p.add(conn); ok {
			p.served.Go(func() { p.serve(conn, id) })
			continue
		}
		p.reject(conn)
	}
}

// add registers a connection, unless there are too many or the server is stopping.
func (p *Port) add(conn net.Conn) (id int64, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.stopping || len(p.mu.connections) >= p.Limit {
		return 0, false
	}
	p.mu.connections[conn] = struct{}{}
	p.mu.accepted++
	p.backend.Metrics.Connections.Inc()
	return p.mu.accepted, true
}

func (p *Port) remove(conn net.Conn) {
	p.mu.Lock()
	delete(p.mu.connections, conn)
	p.mu.Unlock()
	p.backend.Metrics.Connections.Dec()
}

// Connections returns how many connections are open, and how many were accepted in all.
func (p *Port) Connections() (open int, accepted int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.mu.connections), p.mu.accepted
}

// Addr returns the address of the listener.
func (p *Port) Addr() net.Addr { return p.listener.Addr() }

// Number returns the TCP port of the listener, 0 if it has none.
func (p *Port) Number() int {
	if a, ok := p.listener.Addr().(*net.TCPAddr); ok {
		return a.Port
	}
	return 0
}

// serve finds out which protocol a client speaks, and hands the connection to it.
func (p *Port) serve(tcp net.Conn, id int64) {
	defer p.remove(tcp)
	defer func() { _ = tcp.Close() }()
	conn, err := p.handshake(tcp)
	if err != nil {
		p.backend.Logger.Debug("client handshake failed", "client", tcp.RemoteAddr(), "error", err)
		return
	}
	in := socket.NewBuffer(p.backend.Memory)
	defer in.Release()
	err = in.Fill(conn)
	if errors.Is(err, os.ErrDeadlineExceeded) && conn.SetReadDeadline(p.LastDeadline()) == nil {
		err = in.Fill(conn) // the server is stopping, and the first request may be in transit
	}
	if err != nil {
		return
	}
	defer p.awaitDelivery(tcp)
	protocol := p.redis
	if in.Unused()[0] == wire.Magic {
		protocol = p.binary
	}
	protocol.Serve(Client{Port: p, Conn: conn, In: in, ID: id})
}
