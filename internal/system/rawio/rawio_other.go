//go:build !linux

package rawio

import (
	"io"
	"net"
)

// Reader returns conn.
func Reader(conn net.Conn) io.Reader { return conn }

// TryWriter returns a function that writes nothing, which leaves all bytes to an ordinary write.
func TryWriter(net.Conn) func([]byte) int { return writeNothing }
