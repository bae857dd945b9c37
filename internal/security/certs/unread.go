package certs

import (
	"errors"
	"net"
)

// RecordStart is the first byte of a connection that speaks TLS. No other protocol of Connect begins with it.
const RecordStart = 0x16

// Unread returns a connection that yields read first, and then the rest of conn.
func Unread(conn net.Conn, read []byte) net.Conn { return &prefixedConn{Conn: conn, read: read} }

// prefixedConn is a connection whose first bytes were already read.
type prefixedConn struct {
	net.Conn
	read []byte // returned before the rest
}

// NetConn returns the connection itself.
func (b *prefixedConn) NetConn() net.Conn { return b.Conn }

// CloseWrite ends one direction, if the connection can do that.
func (b *prefixedConn) CloseWrite() error {
	if half, ok := b.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (b *prefixedConn) Read(p []byte) (int, error) {
	if len(b.read) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.read)
	b.read = b.read[n:]
	return n, nil
}
