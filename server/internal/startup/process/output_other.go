//go:build !linux

package process

import "os"

// unblockOutput does nothing: this system cannot reopen a pipe, and other processes may share it.
func LogOutput() *os.File { return os.Stderr }
