//go:build !linux

package socket

import "net"

// writerAtOnce returns a function that writes nothing: on this system all writes are ordinary ones.
func writerAtOnce(net.Conn) func([]byte) int { return func([]byte) int { return 0 } }
