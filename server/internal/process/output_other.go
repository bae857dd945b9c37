//go:build !linux

package process

import "os"

// unblockOutput does nothing: here a pipe cannot be opened anew, and other processes may have the same.
func unblockOutput() {}

func stderrThatWaits() *os.File { return os.Stderr }
