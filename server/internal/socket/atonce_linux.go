package socket

import (
	"net"
	"syscall"
)

// writerAtOnce returns a function that writes as much as the kernel takes without waiting, and returns that count. It writes nothing
// to a connection with TLS or another wrapper, and leaves errors to the next ordinary write. One call may run at a time.
func writerAtOnce(conn net.Conn) func([]byte) int {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return writeNothing
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return writeNothing
	}
	var rest []byte
	write := func(fd uintptr) { // made once, so that a call allocates nothing
		if n, err := syscall.Write(int(fd), rest); err == nil {
			rest = rest[n:]
		}
	}
	return func(b []byte) int {
		rest = b
		_ = raw.Control(write) // unlike raw.Write, it ignores the deadline of an earlier write
		n := len(b) - len(rest)
		rest = nil
		return n
	}
}

func writeNothing([]byte) int { return 0 }
