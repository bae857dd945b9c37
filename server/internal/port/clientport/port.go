// Package clientport accepts client connections and passes each one to a [Protocol]. It enforces the connection limit,
// terminates TLS, detects the protocol from the first byte, and drains connections on shutdown. If the node has lost its
// log, the port proxies clients to another member.
package clientport

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/socket"
)

// Protocol is a client protocol served on the port. It handles a client's requests until the
// connection fails or either side closes it. Each client has its own goroutine. After the function
// returns, the port closes the connection and releases the buffer.
type Protocol func(Client)

// Client is a connection that has sent its first bytes.
type Client struct {
	Port *Port
	Conn net.Conn       // a TLS connection if the client uses TLS
	In   *socket.Buffer // holds the first bytes
	ID   int64          // sequence number of the connection, starting at 1
}

// Port accepts clients and serves each on its own goroutine.
type Port struct {
	backend       *backend.Backend
	binary, redis Protocol
	listener      net.Listener
	Limit         int
	served        sync.WaitGroup // the accepting goroutine and one for each connection

	stopping context.Context // canceled by Drain
	stop     context.CancelFunc
	ctx      context.Context // canceled by Close
	cancel   context.CancelFunc

	// proxied is a semaphore that limits the number of proxied clients; see proxy.go.
	proxied chan struct{}
	search  memberSearch

	stalls     stallDetector
	warnedFull time.Time // see reject

	mu struct {
		sync.Mutex
		connections map[net.Conn]struct{}
		accepted    int64 // total connections accepted, and the last Client.ID
	}
}

// New creates a port that accepts at most limit connections. A connection whose first byte is wire.Magic uses the binary
// protocol; all others use the Redis protocol.
func New(b *backend.Backend, l net.Listener, limit int, binary, redis Protocol) *Port {
	p := &Port{backend: b, binary: binary, redis: redis, listener: l, Limit: limit,
		proxied: make(chan struct{}, socket.ConnectionsFor(2*limit, socket.OpenFiles())/2), // each uses two file descriptors
	}
	p.stopping, p.stop = context.WithCancel(context.Background())
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.mu.connections = make(map[net.Conn]struct{})
	return p
}

// Start starts accepting clients.
func (p *Port) Start() {
	p.served.Go(p.accept)
	p.served.Go(func() { p.stalls.run(p.stopping) })
}

const (
	acceptPauseMin = 5 * time.Millisecond
	acceptPauseMax = time.Second
)

// accept runs until the listener is closed. It retries other errors, such as too many open files, with exponential backoff.
func (p *Port) accept() {
	pause := acceptPauseMin
	for {
		conn, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			p.backend.Logger.Warn("failed to accept client connection", "error", err, "pause", pause)
			async.Sleep(p.stopping, pause)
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
	if p.IsStopping() || len(p.mu.connections) >= p.Limit {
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

// Connections returns the number of open connections and the total accepted.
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

// serve detects the client's protocol and passes the connection to its handler.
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
	if in.Unread()[0] == wire.Magic {
		protocol = p.binary
	}
	protocol(Client{Port: p, Conn: conn, In: in, ID: id})
}
