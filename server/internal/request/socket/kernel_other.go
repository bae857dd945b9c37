//go:build !linux

package socket

import "net"

// PeerClosed always returns false on this platform.
func PeerClosed(net.Conn) bool { return false }

// Unsent always returns 0 on this platform.
func Unsent(net.Conn) int { return 0 }

// Delivered always returns false on this platform, where the size of the send queue is unknown.
func Delivered(net.Conn) bool { return false }
