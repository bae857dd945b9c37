//go:build unix

package transport

import "syscall"

// reusePort sets SO_REUSEADDR on dialled sockets, so that a node can listen on a port that one of them has just
// used. A dial to a local port without a listener may get that same port as its source and connect to itself.
// Without the option, the port would then be blocked for a minute.
func reusePort(_, _ string, c syscall.RawConn) error {
	var err error
	controlErr := c.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	})
	if controlErr != nil {
		return controlErr
	}
	return err
}
