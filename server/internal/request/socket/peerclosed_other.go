//go:build !linux

package socket

import "net"

// PeerClosed always returns false on this platform.
func PeerClosed(net.Conn) bool { return false }
