package server

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/deadline"
	"github.com/connectraft/connect/server/internal/guard"
	"github.com/connectraft/connect/server/internal/socket"
)

// clientListener accepts clients and has one goroutine serve each.
type clientListener struct {
	server   *Server
	listener net.Listener
	limit    int
	served   sync.WaitGroup // the accepting goroutine and one for each connection

	stop  chan struct{}   // closed by drain
	ended context.Context // until close
	end   context.CancelFunc

	// See proxy.go. proxied has a token for each client that a member serves.
	proxied chan struct{}
	search  memberSearch

	beats beats
	// patience is how long clients of the Redis protocol wait for answers.
	patience *deadline.Shared

	mu struct {
		sync.Mutex
		connections map[net.Conn]struct{}
		accepted    int64 // over the life of the server; numbers the connections
		stopping    bool  // no connection is added any more
	}
}

func newClientListener(s *Server, l net.Listener) *clientListener {
	limits, files := s.backend.Config.Limits, socket.OpenFiles()
	limit := s.connectionsOfPort(files)
	if limit < limits.Connections {
		s.backend.Logger.Warn("fewer client connections than limits.connections: raise the limit of open files",
			"connections", limit, "configured", limits.Connections, "open_files", files)
	}
	ended, end := context.WithCancel(context.Background())
	patience := respTimeout(&limits) // and not more: their libraries give up soon after
	c := &clientListener{server: s, listener: l, limit: limit,
		stop: make(chan struct{}), ended: ended, end: end,
		proxied:  make(chan struct{}, socket.ConnectionsFor(2*limit, files)/2), // each has two files open
		patience: deadline.Between(patience-patience/16, patience)}
	c.mu.connections = make(map[net.Conn]struct{})
	return c
}

func (l *clientListener) start() {
	l.served.Go(l.accept)
	l.served.Go(func() { l.beats.run(l.stop) })
}

const (
	acceptPauseMin = 5 * time.Millisecond
	acceptPauseMax = time.Second
)

// accept runs until the listener is closed. Other errors pass by themselves, such as too many open
// files: they make it pause, longer each time.
func (l *clientListener) accept() {
	pause := acceptPauseMin
	for {
		conn, err := l.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			l.server.backend.Logger.Warn("client listener cannot accept", "error", err, "pause", pause)
			select {
			case <-time.After(pause):
			case <-l.stop:
			}
			pause = min(2*pause, acceptPauseMax)
			continue
		}
		pause = acceptPauseMin
		if id, ok := l.add(conn); ok {
			l.served.Go(func() { l.serve(conn, id) })
			continue
		}
		l.turnAway(conn)
	}
}

// add takes a connection in, unless there are too many or the server stops.
func (l *clientListener) add(conn net.Conn) (id int64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.stopping || len(l.mu.connections) >= l.limit {
		return 0, false
	}
	l.mu.connections[conn] = struct{}{}
	l.mu.accepted++
	l.server.backend.Metrics.Connections.Inc()
	return l.mu.accepted, true
}

func (l *clientListener) remove(conn net.Conn) {
	l.mu.Lock()
	delete(l.mu.connections, conn)
	l.mu.Unlock()
	l.server.backend.Metrics.Connections.Dec()
}

// count returns how many connections are open, and how many there were.
func (l *clientListener) count() (open int, accepted int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.connections), l.mu.accepted
}

// port returns that of the listener, 0 if it has none.
func (l *clientListener) port() int {
	if a, ok := l.listener.Addr().(*net.TCPAddr); ok {
		return a.Port
	}
	return 0
}

// turnAway says why in the words of Redis. The socket's buffer is empty, so the write does not
// wait; whether it arrives does not matter.
func (l *clientListener) turnAway(conn net.Conn) {
	l.server.backend.Metrics.TurnedAway.Inc()
	if c := l.server.backend.TLS.Clients; c == guard.TLSOff || c == guard.TLSOptional {
		_, _ = conn.Write([]byte("-ERR max number of clients reached\r\n"))
	}
	_ = conn.Close()
}

// serve finds out which protocol the client speaks and speaks it.
func (l *clientListener) serve(tcp net.Conn, id int64) {
	defer l.remove(tcp)
	defer func() { _ = tcp.Close() }()
	conn, err := l.secure(tcp)
	if err != nil {
		l.server.backend.Logger.Debug("client refused", "client", tcp.RemoteAddr(), "error", err)
		return
	}
	in := socket.NewBuffer(l.server.backend.Memory)
	defer in.Release()
	err = in.Fill(conn)
	if errors.Is(err, os.ErrDeadlineExceeded) && conn.SetReadDeadline(l.lastDeadline()) == nil {
		err = in.Fill(conn) // the server is stopping, and the first request may be in transit
	}
	if err != nil {
		return
	}
	defer l.deliver(tcp)
	if in.Unused()[0] == wire.Magic {
		newFrameConn(l.server, conn, in.Unused()).serve()
		return
	}
	newRespConn(l.server, conn, id, in).serve()
}

// deliver waits up to lingerTime until the client of a stopping server has received its last answers. Closing a socket with
// unread input resets the connection and drops answers in transit, and the client would repeat commands that were applied.
func (l *clientListener) deliver(tcp net.Conn) {
	half, ok := tcp.(interface{ CloseWrite() error })
	if !ok || !l.stopping() || socket.Unsent(tcp) == 0 || half.CloseWrite() != nil {
		return
	}
	const steps = 100
	for range steps {
		if tcp.SetReadDeadline(time.Now().Add(lingerTime/steps)) != nil {
			return
		}
		if _, err := io.Copy(io.Discard, tcp); !errors.Is(err, os.ErrDeadlineExceeded) || socket.Unsent(tcp) == 0 {
			return
		}
	}
}

// lastDeadline returns when a server that stops now ends reading requests.
func (l *clientListener) lastDeadline() time.Time {
	return time.Now().Add(socket.LastRequestsTime)
}

// stopping reports whether drain was called.
func (l *clientListener) stopping() bool {
	select {
	case <-l.stop:
		return true
	default:
		return false
	}
}

// readUntil sets the read deadline of a client; zero = none. Once the server is stopping, only lastRequests and serve read on.
func (l *clientListener) readUntil(conn net.Conn, deadline time.Time) error {
	err := conn.SetReadDeadline(deadline)
	if l.stopping() { // the deadline of drain may have been set before this one
		err = conn.SetReadDeadline(time.Now())
	}
	return err
}

// drain stops accepting connections and reading from them, except for the last requests, which are refused. It waits until the
// commands in flight are answered or ctx ends. It is called once.
func (l *clientListener) drain(ctx context.Context) {
	_ = l.listener.Close()
	l.mu.Lock()
	l.mu.stopping = true
	l.mu.Unlock()
	close(l.stop)
	for _, conn := range l.connections() {
		_ = conn.SetReadDeadline(time.Now())
	}
	done := make(chan struct{})
	go func() { // ends when close has ended the last connection
		l.served.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// close ends the connections that are left and waits for their goroutines; drain was called.
func (l *clientListener) close() {
	l.end()
	for _, conn := range l.connections() {
		_ = conn.Close()
	}
	l.served.Wait()
}

func (l *clientListener) connections() []net.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.mu.connections))
}

// attemptsMax is after how many wrong passwords a connection is closed.
const attemptsMax = 5
