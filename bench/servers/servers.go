// Package servers runs the servers of a system as processes of this machine.
package servers

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/system/children"
)

// Group is the servers of one system. They end with this process, however it ends.
type Group struct {
	directory string
	starter   *children.Starter
	running   []*exec.Cmd
	names     []string // parallel to running
}

// New makes a group without servers, which log into a directory.
func New(directory string) *Group { return &Group{directory: directory, starter: children.New()} }

// Start starts a server. What it prints goes to the file NAME.log.
func (g *Group) Start(name, program string, args ...string) error {
	command, err := g.start(name, program, args)
	if err == nil {
		g.running, g.names = append(g.running, command), append(g.names, name)
	}
	return err
}

func (g *Group) start(name, program string, args []string) (*exec.Cmd, error) {
	log, err := os.OpenFile(filepath.Join(g.directory, name+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // the server has its own descriptor
	command := exec.Command(program, args...)
	command.Dir, command.Stdout, command.Stderr = g.directory, log, log
	return command, g.starter.Start(command)
}

// Processes returns the ids of the servers.
func (g *Group) Processes() (ids []int) {
	for _, command := range g.running {
		ids = append(ids, command.Process.Pid)
	}
	return ids
}

// Fail signals the server that was started at the given index, and waits until it has exited or stopped. It returns the time of
// the signal.
func (g *Group) Fail(index int, how trial.Failure) (time.Time, error) {
	command, signaled := g.running[index], time.Now()
	if how == trial.Stopped {
		if err := command.Process.Signal(syscall.SIGSTOP); err != nil {
			return signaled, err
		}
		_, err := syscall.Wait4(command.Process.Pid, nil, syscall.WUNTRACED, nil)
		return signaled, err
	}
	if err := command.Process.Kill(); err != nil {
		return signaled, err
	}
	_ = command.Wait() // The error only reports the signal.
	return signaled, nil
}

// Recover resumes or restarts a server after Fail.
func (g *Group) Recover(index int, how trial.Failure) error {
	old := g.running[index]
	if how == trial.Stopped {
		return old.Process.Signal(syscall.SIGCONT)
	}
	command, err := g.start(g.names[index], old.Path, old.Args[1:])
	if err == nil {
		g.running[index] = command
	}
	return err
}

// Close kills the servers and waits for them. Their data is discarded, and a graceful shutdown can take seconds once the quorum
// is lost.
func (g *Group) Close() error {
	for _, command := range g.running {
		_ = command.Process.Kill() // it may have ended
		_ = command.Wait()         // the exit status does not affect the measurement
	}
	g.starter.Close()
	return nil
}

// Addresses returns free addresses of this machine.
func Addresses(count int) (addresses []string, err error) {
	for range count {
		listener, listenErr := net.Listen("tcp", "127.0.0.1:0")
		if listenErr != nil {
			return nil, errors.Join(err, listenErr)
		}
		defer func() { err = errors.Join(err, listener.Close()) }() // close only at the end, or a port could be chosen twice
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses, nil
}
