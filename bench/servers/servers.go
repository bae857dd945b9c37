// Package servers runs the servers of a benchmarked system as child processes.
package servers

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/connectraft/connect/bench/emulate"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
)

var (
	roundTrip = flag.Duration("round-trip", 0, "emulate this round trip between the servers")
	fsync     = flag.Duration("fsync", 0, "with -round-trip, emulate fsyncs of this duration")
)

// Group is the set of servers of one system. They are killed when this process exits.
type Group struct {
	directory string
	machines  *emulate.Machines // nil without -round-trip

	mu      sync.Mutex // held to start a server, and to list the processes
	servers []*server
}

type server struct {
	*harness.Process
	name, binary string
	args         []string
}

// New returns an empty group whose servers run in the given working directory.
func New(directory string) *Group { return &Group{directory: directory} }

// AdvertisedAddress returns the peer address of the server that will be started at the given index, and listen on address.
func (g *Group) AdvertisedAddress(index int, address string) (_ string, err error) {
	if *roundTrip == 0 {
		return address, nil
	}
	if g.machines == nil {
		if g.machines, err = emulate.Start(*roundTrip, *fsync, g.Processes); err != nil {
			return "", err
		}
	}
	return g.machines.Proxy(index, address)
}

// Start starts a server and appends its output to the file NAME.log.
func (g *Group) Start(name, binary string, args ...string) error {
	s := &server{name: name, binary: binary, args: args}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.start(s); err != nil {
		return err
	}
	g.servers = append(g.servers, s)
	return nil
}

func (g *Group) start(s *server) (err error) {
	cmd := exec.Command(s.binary, s.args...)
	cmd.Dir = g.directory
	s.Process, err = harness.Start(cmd, filepath.Join(g.directory, s.name+".log"), nil)
	return err
}

// Processes returns the process IDs of the servers.
func (g *Group) Processes() (ids []int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.servers {
		ids = append(ids, s.PID())
	}
	return ids
}

// Fail makes the server fail that was started at the given index, and waits until a signal has taken effect. It returns the time of
// the failure.
func (g *Group) Fail(index int, how trial.Failure) (time.Time, error) {
	s, signaled := g.servers[index], time.Now()
	switch how {
	case trial.Stopped:
		return signaled, s.Pause()
	case trial.Killed:
		s.Kill()
	case trial.CutOff:
		g.machines.CutOff(index)
	case trial.StalledDisk:
		g.machines.SetFsync(index, time.Hour)
	case trial.SlowDisk:
		g.machines.SetFsync(index, 300*time.Millisecond)
	case trial.SlowLink:
		g.machines.SlowDownLinks(index, 200*time.Millisecond)
	}
	return signaled, nil
}

// Recover resumes or restarts a server after a signal.
func (g *Group) Recover(index int, how trial.Failure) error {
	if how == trial.Stopped {
		return g.servers[index].Resume()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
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

// InProcessAddresses reserves the addresses on which the nodes of a library listen, and returns them with those that the nodes
// must advertise. With -round-trip it starts the emulation, so it may be called only once.
func InProcessAddresses(count int) (listen, advertised []string, err error) {
	listen, err = Addresses(count)
	if err != nil || *roundTrip == 0 {
		return listen, listen, err
	}

	machines, err := emulate.Start(*roundTrip, *fsync, func() []int { return []int{os.Getpid()} })
	if err != nil {
		return nil, nil, err
	}
	for _, address := range listen {
		proxy, err := machines.Proxy(0, address)
		if err != nil {
			return nil, nil, err
		}
		advertised = append(advertised, proxy)
	}
	return listen, advertised, nil
}
