//go:build !linux

package socket

import "net"

// Unsent returns how many bytes the system holds for the other side of a connection, 0 = it does not tell.
func Unsent(net.Conn) int { return 0 }
