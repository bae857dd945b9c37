//go:build !linux

package socket

import "net"

// Unsent returns 0: this system does not tell.
func Unsent(net.Conn) int { return 0 }
