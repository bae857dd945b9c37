package socket

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// ForStreams wraps the listener of an HTTP server whose handlers call [HTTPServer.Stream]. TLS must be layered on top of the
// result; see [UnderTLS].
func ForStreams(l net.Listener) net.Listener { return streamListener{l} }

type streamListener struct{ net.Listener }

func (l streamListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &streamConn{Conn: conn}, nil
}

// streamConn is a connection that writes with [Write] while it carries a stream. For [UnderTLS],
// the stream lasts as long as the connection.
type streamConn struct {
	net.Conn
	period atomic.Int64 // passed to Write; 0 outside a stream, when the server's deadline applies
}

func (c *streamConn) NetConn() net.Conn { return c.Conn }

func (c *streamConn) Write(b []byte) (int, error) {
	period := time.Duration(c.period.Load())
	if period == 0 {
		return c.Conn.Write(b)
	}
	if err := Write(c.Conn, b, period); err != nil {
		_ = c.Conn.Close() // otherwise TLS would block sending its close alert
		return 0, err
	}
	return len(b), nil
}

// CloseWrite lets net/http deliver its response to a request whose body it has not read.
func (c *streamConn) CloseWrite() error { return CloseWrite(c.Conn) }

// streamConnOf returns the streamConn under a connection that was accepted through [ForStreams].
func streamConnOf(conn net.Conn) *streamConn {
	if c, ok := conn.(*streamConn); ok {
		return c
	}
	return streamConnOf(conn.(interface{ NetConn() net.Conn }).NetConn())
}

// Stream lifts the write timeout for r until the handler calls end. Instead, a write fails if the client reads nothing for one to
// two periods. Drain closes a stream after [DrainTimeout]. The listener must come from [ForStreams].
//
// The connection ends with the stream, so that a client does not reopen the stream on a node that is stopping. The handler must
// therefore call Stream before it writes the header.
func (h *HTTPServer) Stream(w http.ResponseWriter, r *http.Request, period time.Duration) (end func()) {
	if r.Method != http.MethodHead {
		w.Header().Set("Connection", "close")
	}

	conn := streamConnOf(ConnOf(r))
	conn.period.Store(int64(period))
	stop := context.AfterFunc(h.streams, func() { _ = conn.Close() })
	return func() {
		stop()
		conn.period.Store(0)
		h.ResetWriteTimeout(w)
	}
}

// ResetWriteTimeout restarts the write timeout of a response, for handlers that have blocked.
func (h *HTTPServer) ResetWriteTimeout(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(h.http.WriteTimeout)) // the next write fails too
}
