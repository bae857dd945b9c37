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
func Unsent(conn net.Conn) (bytes int) {
	raw := rawConn(conn)
	if raw == nil {
		return 0
	}
	if err := raw.Control(func(fd uintptr) { bytes, _ = unix.IoctlGetInt(int(fd), unix.TIOCOUTQ) }); err != nil {
		return 0
	}
	return bytes
}

// Delivered reports whether the peer has acknowledged everything that was written to conn.
func Delivered(conn net.Conn) bool { return Unsent(conn) == 0 }

// rawConn returns nil if conn has no file descriptor.
func rawConn(conn net.Conn) syscall.RawConn {
	if c, ok := Underlying(conn).(syscall.Conn); ok {
		if raw, err := c.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}
