//go:build !linux

package process

import "os"

// LogOutput returns stderr unchanged. This platform cannot reopen a pipe, so making it non-blocking would affect other processes.
func LogOutput() *os.File { return os.Stderr }
