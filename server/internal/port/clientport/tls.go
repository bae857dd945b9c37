package clientport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/socket"
)

const handshakeTimeout = 10 * time.Second

// handshake performs the TLS handshake if needed, and returns the connection to serve. It reports failures to the client where
// possible.
func (p *Port) handshake(conn net.Conn) (net.Conn, error) {
	s := p.backend.TLS
	if s.Clients == auth.TLSOff {
		return conn, nil
	}
	if s.Clients != auth.TLSOptional { // with optional TLS, an idle client has no deadline
		if err := p.ReadUntil(conn, time.Now().Add(handshakeTimeout)); err != nil {
			return nil, err
		}
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return nil, err
	}
	peeked := certs.Unread(conn, first)
	if first[0] != certs.RecordStart {
		if s.Clients == auth.TLSOptional {
			return peeked, nil
		}
		_, _ = conn.Write([]byte("-ERR this port requires TLS\r\n")) // the first write does not block
		p.Linger(conn)
		return nil, errNoTLS
	}
	if err := p.ReadUntil(conn, time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	c := tls.Server(socket.UnderTLS(peeked, p.backend.Config.Limits.RequestTimeout), s.ForClients())
	if err := c.Handshake(); err != nil {
		p.Linger(conn)
		return nil, err
	}
	return c, p.ReadUntil(conn, time.Time{})
}

var errNoTLS = errors.New("the client did not use TLS")
