//go:build !linux

package socket

import "net"

// Unsent always returns 0 on this platform.
func Unsent(net.Conn) int { return 0 }
