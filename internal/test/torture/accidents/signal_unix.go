//go:build unix

package accidents

import (
	"os/exec"
	"syscall"
)

// pauseProcess and resumeProcess stop a process that runs and let it go on.
func pauseProcess(command *exec.Cmd) error  { return command.Process.Signal(syscall.SIGSTOP) }
func resumeProcess(command *exec.Cmd) error { return command.Process.Signal(syscall.SIGCONT) }

// shield keeps the terminal's signals, which are meant for this program, away from a child process.
func shield(command *exec.Cmd) { command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }
