//go:build !unix

package transport

import "syscall"

// reusePort does nothing on these systems.
func reusePort(string, string, syscall.RawConn) error { return nil }
