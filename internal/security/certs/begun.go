package certs

import (
	"errors"
	"net"
)

// RecordStart is the first byte of a connection that speaks TLS. No other protocol of Connect begins with it.
const RecordStart = 0x16

// Unread returns conn as it was before the bytes of read were read from it.
func Unread(conn net.Conn, read []byte) net.Conn { return &begun{Conn: conn, read: read} }

// begun is a connection of which the beginning was read already.
type begun struct {
	net.Conn
	read []byte // what comes before the rest
}

// NetConn returns the connection itself.
func (b *begun) NetConn() net.Conn { return b.Conn }

// CloseWrite ends one direction, if the connection can do that.
func (b *begun) CloseWrite() error {
	if half, ok := b.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (b *begun) Read(p []byte) (int, error) {
	if len(b.read) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.read)
	b.read = b.read[n:]
	return n, nil
}
