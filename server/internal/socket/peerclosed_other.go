//go:build !linux

package socket

import "net"

// PeerClosed is not known here.
func PeerClosed(net.Conn) bool { return false }
