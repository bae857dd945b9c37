//go:build unix

package harness

import (
	"os/exec"
	"syscall"
)

// Signals that package syscall defines only on Unix.
const (
	SIGSTOP = syscall.SIGSTOP
	SIGCONT = syscall.SIGCONT
)

// SetProcessGroup makes cmd run in its own process group, so that Ctrl-C interrupts only the parent.
func SetProcessGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }
