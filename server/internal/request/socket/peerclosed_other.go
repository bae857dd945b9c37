//go:build !linux

package socket

import "net"

// PeerClosed reports false: this system does not tell.
func PeerClosed(net.Conn) bool { return false }
