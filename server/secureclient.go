package server

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/server/internal/guard"
	"github.com/connectraft/connect/server/internal/socket"
)

// tlsTime is how long a client may take for the handshake of TLS.
const tlsTime = 10 * time.Second

// secure returns what a client is served on: the connection itself, or TLS over it. It runs on the goroutine of the
// connection. What goes wrong is told to the client, as far as it can be.
func (l *clientListener) secure(conn net.Conn) (net.Conn, error) {
	s := l.server.backend.TLS
	if s.Clients == guard.TLSOff {
		return conn, nil
	}
	if s.Clients != guard.TLSOptional { // else the client may be silent, as without TLS
		if err := l.readUntil(conn, time.Now().Add(tlsTime)); err != nil {
			return nil, err
		}
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return nil, err
	}
	begun := certs.Unread(conn, first)
	if first[0] != certs.RecordStart {
		if s.Clients == guard.TLSOptional {
			return begun, nil
		}
		_, _ = conn.Write([]byte("-ERR this port speaks TLS only\r\n")) // nothing was written before, so it does not wait
		l.dismissRefused(conn)
		return nil, errNoTLS
	}
	if err := l.readUntil(conn, time.Now().Add(tlsTime)); err != nil {
		return nil, err
	}
	c := tls.Server(socket.UnderTLS(begun, l.server.backend.Config.Limits.RequestTimeout), s.ForClients())
	if err := c.Handshake(); err != nil {
		l.dismissRefused(conn)
		return nil, err
	}
	return c, l.readUntil(conn, time.Time{})
}

var errNoTLS = errors.New("the client does not speak TLS")

// dismissRefused ends a connection on which the reason was written. What the client still sends is read for a moment,
// as in respConn.linger.
func (l *clientListener) dismissRefused(conn net.Conn) {
	half, ok := conn.(interface{ CloseWrite() error })
	if ok && half.CloseWrite() == nil && l.readUntil(conn, time.Now().Add(lingerTime)) == nil {
		_, _ = io.CopyN(io.Discard, conn, lingerBytes)
	}
}
