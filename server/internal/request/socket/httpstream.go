package socket

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// ForStreams wraps the listener of an HTTP server whose handlers call [HTTPServer.Stream]. Any TLS has to run over the result, for
// the reason that [UnderTLS] gives.
func ForStreams(l net.Listener) net.Listener { return streamListener{l} }

type streamListener struct{ net.Listener }

func (l streamListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &streamConn{Conn: conn}, nil
}

// streamConn is a connection that writes with [Write] while it carries a stream.
type streamConn struct {
	net.Conn
	period atomic.Int64 // for Write; 0 = there is no stream, and the deadline of the HTTP server applies
}

func (c *streamConn) NetConn() net.Conn { return c.Conn }

func (c *streamConn) Write(b []byte) (int, error) {
	period := time.Duration(c.period.Load())
	if period == 0 {
		return c.Conn.Write(b)
	}
	if err := Write(c.Conn, b, period); err != nil {
		_ = c.Conn.Close() // or TLS would wait to send its close alert
		return 0, err
	}
	return len(b), nil
}

// CloseWrite lets net/http deliver its answer to a request whose body it has not read.
func (c *streamConn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return errors.ErrUnsupported
}

// streamConnKey is the key of the *streamConn in the context of a request.
type streamConnKey struct{}

// withStreamConn adds the streamConn under conn to ctx, if there is one.
func withStreamConn(ctx context.Context, conn net.Conn) context.Context {
	switch conn := conn.(type) {
	case *streamConn:
		return context.WithValue(ctx, streamConnKey{}, conn)
	case interface{ NetConn() net.Conn }:
		return withStreamConn(ctx, conn.NetConn())
	}
	return ctx
}

// Stream lets the answer to r take any time, until the handler calls end. Meanwhile a write fails when the client has read nothing
// for one to two periods, and Drain waits only [LastRequestsTime] for the answer. The listener has to come from [ForStreams].
func (h *HTTPServer) Stream(w http.ResponseWriter, r *http.Request, period time.Duration) (end func()) {
	conn := r.Context().Value(streamConnKey{}).(*streamConn)
	conn.period.Store(int64(period))
	stop := context.AfterFunc(h.streams, func() { _ = conn.Close() })
	return func() {
		stop()
		conn.period.Store(0)
		h.RenewWriteTime(w)
	}
}

// RenewWriteTime gives an answer the whole time for writing again, after its handler has waited.
func (h *HTTPServer) RenewWriteTime(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(h.http.WriteTimeout)) // a write tells of a closed connection
}
