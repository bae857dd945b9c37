package socket

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Unsent returns the number of bytes in the kernel's send queue, or 0 if it is unavailable.
func Unsent(conn net.Conn) (bytes int) {
	c, ok := Underlying(conn).(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return 0
	}
	if err := raw.Control(func(fd uintptr) { bytes, err = unix.IoctlGetInt(int(fd), unix.TIOCOUTQ) }); err != nil {
		return 0
	}
	return bytes
}
