package socket

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Unsent returns how many written bytes the kernel still holds for the other side; 0 if it does not tell.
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
