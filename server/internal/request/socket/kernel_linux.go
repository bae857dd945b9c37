package socket

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// PeerClosed reports whether the peer has closed the connection, even if unread input remains.
func PeerClosed(conn net.Conn) (closed bool) {
	raw := rawConn(conn)
	if raw == nil {
		return false
	}
	err := raw.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, err := unix.Poll(fds, 0)
		closed = err == nil && n > 0
	})
	return closed || err != nil
}

// Unsent returns the number of bytes in the kernel's send queue, or 0 if it is unavailable.
func Unsent(conn net.Conn) int {
	bytes, _ := sendQueue(conn)
	return bytes
}

// Delivered reports whether the peer has acknowledged everything that was written to conn. It returns false if the kernel does not
// report that, as in some sandboxes.
func Delivered(conn net.Conn) bool {
	bytes, err := sendQueue(conn)
	return err == nil && bytes == 0
}

// sendQueue returns the size of the kernel's send queue. A connection without a descriptor, or one that is closed, has none.
func sendQueue(conn net.Conn) (bytes int, err error) {
	if raw := rawConn(conn); raw != nil {
		_ = raw.Control(func(fd uintptr) { bytes, err = unix.IoctlGetInt(int(fd), unix.TIOCOUTQ) })
	}
	return bytes, err
}

// rawConn returns nil if conn has no file descriptor.
func rawConn(conn net.Conn) syscall.RawConn {
	if c, ok := Underlying(conn).(syscall.Conn); ok {
		if raw, err := c.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}
