//go:build !unix

package harness

import (
	"os/exec"
	"syscall"
)

// Placeholders for Unix signals. Sending them fails.
const (
	SIGSTOP = syscall.Signal(-1)
	SIGCONT = syscall.Signal(-2)
)

// SetProcessGroup does nothing on this platform.
func SetProcessGroup(*exec.Cmd) {}
