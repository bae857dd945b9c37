package socket

import (
	"errors"
	"net"
	"os"
	"time"
)

// Write writes b to a client, however slowly the client reads. It gives up when the client has read nothing for one to
// two periods.
func Write(conn net.Conn, b []byte, period time.Duration) error {
	waiting := -1 // bytes that the kernel held when the last period ended
	for {
		if err := conn.SetWriteDeadline(time.Now().Add(period)); err != nil {
			return err
		}
		n, err := conn.Write(b)
		if b = b[n:]; len(b) == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		// The kernel may accept more only after the client has read a MiB, so also check whether its queue has shrunk.
		before := waiting
		if waiting = Unsent(conn); n == 0 && before >= 0 && waiting >= before {
			return err
		}
	}
}

// patientConn is a connection that writes with [Write].
type patientConn struct {
	net.Conn
	period time.Duration
}

func (c *patientConn) NetConn() net.Conn { return c.Conn }

func (c *patientConn) Write(b []byte) (int, error) {
	if err := Write(c.Conn, b, c.period); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Underlying returns the TCP connection under TLS and other wrappers.
func Underlying(conn net.Conn) net.Conn {
	for {
		over, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = over.NetConn()
	}
}

// UnderTLS returns a connection whose writes go through [Write], for TLS to run over: TLS cannot continue after a write
// that has timed out, so the waiting has to happen below it.
func UnderTLS(conn net.Conn, period time.Duration) net.Conn { return &patientConn{conn, period} }
