// Package servers runs the servers of a benchmarked system as child processes.
package servers

import (
	"os/exec"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
)

// Group is the set of servers of one system. They are killed when this process exits.
type Group struct {
	directory string
	servers   []*server
}

type server struct {
	*harness.Process
	name, binary string
	args         []string
}

// New returns an empty group whose servers run in the given working directory.
func New(directory string) *Group { return &Group{directory: directory} }

// Start starts a server and appends its output to the file NAME.log.
func (g *Group) Start(name, binary string, args ...string) error {
	s := &server{name: name, binary: binary, args: args}
	g.servers = append(g.servers, s)
	return g.start(s)
}

func (g *Group) start(s *server) (err error) {
	cmd := exec.Command(s.binary, s.args...)
	cmd.Dir = g.directory
	s.Process, err = harness.Start(cmd, filepath.Join(g.directory, s.name+".log"), nil)
	return err
}

// Processes returns the process IDs of the servers.
func (g *Group) Processes() (ids []int) {
	for _, s := range g.servers {
		ids = append(ids, s.PID())
	}
	return ids
}

// Fail signals the server that was started at the given index, and waits until it has exited or stopped. It returns the time of
// the signal.
func (g *Group) Fail(index int, how trial.Failure) (time.Time, error) {
	s, signaled := g.servers[index], time.Now()
	if how == trial.Stopped {
		return signaled, s.Pause()
	}
	s.Kill()
	return signaled, nil
}

// Recover resumes or restarts a server after Fail.
func (g *Group) Recover(index int, how trial.Failure) error {
	if how == trial.Stopped {
		return g.servers[index].Resume()
	}
	return g.start(g.servers[index])
}

// Close kills the servers and waits for them. Their data is discarded, and a graceful shutdown can take seconds once the quorum
// is lost.
func (g *Group) Close() error {
	for _, s := range g.servers {
		s.Kill()
	}
	return nil
}

// Addresses reserves distinct loopback addresses until this process exits. No other socket can take a port before its server
// listens on it, or while the server restarts.
func Addresses(count int) ([]string, error) {
	var addresses []string
	for range count {
		address, _, err := porttest.Reserve()
		if err != nil {
			return nil, err
		}
		addresses = append(addresses, address)
	}
	return addresses, nil
}
