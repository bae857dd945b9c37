// Package harness configures, starts, signals and polls nodes that run as child processes. It does not depend on package testing,
// so the torture test and the benchmarks use it directly. Package proctest wraps it for Go tests.
package harness

import (
	"os"
	"os/exec"
	"sync/atomic"

	"github.com/connectraft/connect/internal/system/children"
)

// Process is a child process. On Linux it is killed when its parent exits. Its methods are safe for concurrent use.
// Running, Signal, Pause, Paused, Resume and Kill treat a nil Process as one that has exited.
type Process struct {
	cmd    *exec.Cmd
	exited chan struct{}
	paused atomic.Bool
}

// Start starts cmd and appends its output to the file logPath. onExit, if set, is called when the process exits, before Exited
// is closed.
func Start(cmd *exec.Cmd, logPath string, onExit func(*os.ProcessState)) (*Process, error) {
	log, err := openLog(logPath)
	if err != nil {
		return nil, err
	}
	defer log.Close() // The child has its own descriptor.
	cmd.Stdout, cmd.Stderr = log, log
	return start(cmd, onExit)
}

func start(cmd *exec.Cmd, onExit func(*os.ProcessState)) (*Process, error) {
	starter := children.New()
	if err := starter.Start(cmd); err != nil {
		starter.Close()
		return nil, err
	}
	p := &Process{cmd: cmd, exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // The result is in cmd.ProcessState.
		starter.Close()
		if onExit != nil {
			onExit(cmd.ProcessState)
		}
	}()
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Exited returns a channel that is closed once the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Running reports whether the process has not exited yet. A paused process counts as running.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Wait waits for the process to exit. It returns the exit code, or -1 if a signal terminated the process.
func (p *Process) Wait() int {
	<-p.exited
	return p.cmd.ProcessState.ExitCode()
}

// Signal sends a signal. For SIGSTOP on Linux it waits until all threads have stopped, which can take a while on a busy machine.
func (p *Process) Signal(s os.Signal) error {
	if p == nil {
		return os.ErrProcessDone
	}
	if s == SIGSTOP || s == SIGCONT {
		p.paused.Store(s == SIGSTOP)
	}
	if err := p.cmd.Process.Signal(s); err != nil || s != SIGSTOP {
		return err
	}
	return awaitStopped(p.PID())
}

// Pause sends SIGSTOP.
func (p *Process) Pause() error { return p.Signal(SIGSTOP) }

// Paused reports whether the process is stopped by SIGSTOP.
func (p *Process) Paused() bool { return p.Running() && p.paused.Load() }

// Resume sends SIGCONT.
func (p *Process) Resume() error { return p.Signal(SIGCONT) }

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	if p != nil {
		_ = p.Signal(os.Kill) // It may have exited already.
		<-p.exited
	}
}
