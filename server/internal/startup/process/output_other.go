//go:build !linux

package process

import "os"

// unblockOutput does nothing: this system cannot reopen a pipe, and other processes may share it.
func unblockOutput() {}

func stderrThatWaits() *os.File { return os.Stderr }
