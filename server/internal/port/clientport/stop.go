package clientport

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/server/internal/request/socket"
)

// Drain stops accepting connections, rejects requests in transit, and waits until in-flight commands complete or ctx is done. It
// must be called only once.
func (p *Port) Drain(ctx context.Context) {
	_ = p.listener.Close()
	p.stop()
	for _, conn := range p.openConnections() {
		_ = conn.SetReadDeadline(time.Now())
	}
	select {
	case <-async.Start(p.served.Wait): // returns once Close has closed the last connection
	case <-ctx.Done():
	}
}

// Close closes the remaining connections and waits for their goroutines. Call Drain first.
func (p *Port) Close() {
	p.cancel()
	for _, conn := range p.openConnections() {
		_ = conn.Close()
	}
	p.served.Wait()
}

func (p *Port) openConnections() []net.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.mu.connections))
}

// Stopping returns a channel that is closed by Drain.
func (p *Port) Stopping() <-chan struct{} { return p.stopping.Done() }

// Ended returns a context that is canceled by Close.
func (p *Port) Ended() context.Context { return p.ctx }

// IsStopping reports whether Drain was called.
func (p *Port) IsStopping() bool { return p.stopping.Err() != nil }

// LastDeadline returns the read deadline for the requests that are in transit when the server stops.
func (p *Port) LastDeadline() time.Time {
	return time.Now().Add(socket.DrainTimeout)
}

// ReadUntil sets a client's read deadline; the zero time clears it. During shutdown the deadline expires immediately, and a caller
// must set LastDeadline on the connection to keep reading.
func (p *Port) ReadUntil(conn net.Conn, deadline time.Time) error {
	err := conn.SetReadDeadline(deadline)
	if p.IsStopping() { // do not undo the deadline that Drain has set
		err = conn.SetReadDeadline(time.Now())
	}
	return err
}

// awaitDelivery waits up to lingerTimeout during shutdown for the client to receive its last responses. Closing a socket with unread
// input resets the connection and drops responses in transit, so the client would retry commands that were applied.
func (p *Port) awaitDelivery(tcp net.Conn) {
	if !p.IsStopping() || socket.Delivered(tcp) || socket.CloseWrite(tcp) != nil {
		return
	}
	const steps = 100
	for range steps {
		if tcp.SetReadDeadline(time.Now().Add(lingerTimeout/steps)) != nil {
			return
		}
		if _, err := io.Copy(io.Discard, tcp); !errors.Is(err, os.ErrDeadlineExceeded) || socket.Delivered(tcp) {
			return
		}
	}
}

const (
	lingerTimeout = time.Second
	lingerBytes   = 1 << 20
)

// Linger half-closes a connection after a final error message, and briefly discards further input. Closing a socket with unread
// input would reset the connection, and the client would lose the message.
func (p *Port) Linger(conn net.Conn) {
	if socket.CloseWrite(conn) != nil || p.IsStopping() || p.ReadUntil(conn, time.Now().Add(lingerTimeout)) != nil {
		return
	}
	_, err := io.CopyN(io.Discard, conn, lingerBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		p.backend.Logger.Debug("client disconnected", "client", conn.RemoteAddr(), "error", err)
	}
}
