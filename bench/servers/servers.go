// Package servers runs the servers of a system as processes of this machine.
package servers

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/internal/system/children"
)

// Group is the servers of one system. They end with this process, however it ends.
type Group struct {
	directory string
	starter   *children.Starter
	running   []*exec.Cmd
}

// New makes a group without servers, which log into a directory.
func New(directory string) *Group { return &Group{directory: directory, starter: children.New()} }

// Start starts a server. What it prints goes to the file NAME.log.
func (g *Group) Start(name, program string, args ...string) error {
	log, err := os.Create(filepath.Join(g.directory, name+".log"))
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the server has its own descriptor
	command := exec.Command(program, args...)
	command.Dir, command.Stdout, command.Stderr = g.directory, log, log
	if err := g.starter.Start(command); err != nil {
		return err
	}
	g.running = append(g.running, command)
	return nil
}

// Processes returns the ids of the servers.
func (g *Group) Processes() (ids []int) {
	for _, command := range g.running {
		ids = append(ids, command.Process.Pid)
	}
	return ids
}

// Kill sends SIGKILL to the server that was started at the given index and waits for it. It returns the time of the signal.
func (g *Group) Kill(index int) (time.Time, error) {
	killed := time.Now()
	if err := g.running[index].Process.Kill(); err != nil {
		return killed, err
	}
	_ = g.running[index].Wait() // The error only reports the signal.
	return killed, nil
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
