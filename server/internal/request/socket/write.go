package socket

import (
	"errors"
	"net"
	"os"
	"time"
)

// Write writes b to a possibly slow client. It times out only if the client reads nothing for one to two periods.
func Write(conn net.Conn, b []byte, period time.Duration) error {
	queued := -1 // size of the kernel's send queue after the previous period
	for {
		if err := conn.SetWriteDeadline(time.Now().Add(period)); err != nil {
			return err
		}
		n, err := conn.Write(b)
		if b = b[n:]; len(b) == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		// The kernel may accept more only after the client has read a MiB, so also check whether its queue has shrunk.
		before := queued
		if queued = Unsent(conn); n == 0 && before >= 0 && queued >= before {
			return err
		}
	}
}

// CloseWrite shuts down the sending side of conn, or returns errors.ErrUnsupported.
func CloseWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Underlying returns the TCP connection under TLS and other wrappers.
func Underlying(conn net.Conn) net.Conn {
	for {
		wrapper, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = wrapper.NetConn()
	}
}

// UnderTLS returns a connection that writes with [Write], for use beneath TLS. A TLS connection is unusable after a write timeout,
// so retries must happen below it.
func UnderTLS(conn net.Conn, period time.Duration) net.Conn {
	c := &streamConn{Conn: conn}
	c.period.Store(int64(period))
	return c
}
