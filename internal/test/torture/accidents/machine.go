package accidents

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/harness"
)

// machine is a node with its disk and its addresses. Only the round's goroutine uses it, except for the
// addresses.
type machine struct {
	name         string // A, B, C, …
	client, peer string // addresses
	admin        harness.AdminClient
	disk         *disk
	log          string // file with the output of its nodes

	id      uint64
	join    bool
	off     int // number of accidents that keep it switched off
	process *harness.Process
	started time.Time
	paused  bool

	incarnation uint64 // of its log when the accidents began; 0 if it was no member then
	harmed      bool   // its log has lost something since
	said        string // what the node said last, while the cluster recovers
}

// cluster is the machines and the file that their nodes share.
type cluster struct {
	program  string
	dir      string
	host     string // a loopback address of this round alone
	settings string // what the file has besides the members
	store    *store

	machines []*machine // including those that were dismissed
	members  []*machine // those in the cluster file
	newest   uint64     // the newest id; none is used twice
}

func (c *cluster) file() string { return filepath.Join(c.dir, "cluster.toml") }

// newMachine adds a machine to the cluster file, and starts nothing.
func (c *cluster) newMachine(join bool) (*machine, error) {
	number := len(c.machines)
	m := &machine{name: string(rune('A' + number)), join: join}
	port := func(first int) string { return fmt.Sprintf("%s:%d", c.host, first+number) }
	m.client, m.peer = port(7001), port(7101)
	m.admin = harness.AdminClient{Address: port(7201), Timeout: 2 * time.Second}
	dir := filepath.Join(c.dir, m.name)
	m.log = dir + ".log"
	var err error
	if m.disk, err = c.store.newDisk(dir); err != nil {
		return nil, harnessFailure(err)
	}
	c.newest++
	m.id = c.newest
	c.machines, c.members = append(c.machines, m), append(c.members, m)
	return m, c.write()
}

func (c *cluster) write() error {
	var members []harness.Member
	for _, m := range c.members {
		members = append(members, harness.Member{ID: m.id, Peer: m.peer, Client: m.client, Admin: m.admin.Address, Join: m.join})
	}
	return harnessFailure(harness.WriteConfig(c.file(), "accidents", members, c.settings))
}

// start starts the node of a machine that is switched on, unless it runs.
func (c *cluster) start(m *machine) error {
	if m.off > 0 || m.process.Running() {
		return nil
	}
	cmd := exec.Command(c.program, harness.NodeArgs(c.file(), m.id, m.disk.data())...)
	harness.SetProcessGroup(cmd)
	process, err := harness.Start(cmd, m.log, nil)
	m.process, m.started, m.paused = process, time.Now(), false
	return harnessFailure(err)
}

// kill ends processes with SIGKILL, all at once, and waits until they are gone.
func kill(machines ...*machine) {
	for _, m := range machines {
		_ = m.process.Signal(os.Kill) // It may have exited already.
	}
	for _, m := range machines {
		m.process.Kill()
	}
}

// switchOff cuts the power of machines at the same moment. Each stays off until switchOn is called for
// it as many times.
func switchOff(machines ...*machine) error {
	kill(machines...)
	var errs []error
	for _, m := range machines {
		if m.off++; m.off == 1 {
			errs = append(errs, m.disk.cutPower())
		}
	}
	return errors.Join(errs...)
}

// switchOn ends one reason for which a machine is off.
func (c *cluster) switchOn(m *machine) error {
	m.off--
	return c.start(m)
}

// dismiss switches a machine off for good and takes it out of the file.
func (c *cluster) dismiss(m *machine) error {
	kill(m)
	m.off++
	c.members = slices.DeleteFunc(slices.Clone(c.members), func(other *machine) bool { return other == m })
	return c.write()
}

// restoreCopy replaces the data directory of a machine that is off with a copy.
func (m *machine) restoreCopy(backup string) error {
	if err := errors.Join(os.RemoveAll(m.disk.data()), os.CopyFS(m.disk.data(), os.DirFS(backup))); err != nil {
		return err
	}
	return m.disk.sync()
}

// close ends all processes and unmounts the disks.
func (c *cluster) close() error {
	kill(c.machines...)
	var errs []error
	for _, m := range c.machines {
		errs = append(errs, m.disk.close())
	}
	return errors.Join(errs...)
}

func (m *machine) status(ctx context.Context) (*admin.Status, error) {
	s := new(admin.Status)
	return s, m.admin.GetJSON(ctx, "/v1/status", s)
}

// says returns the node's own account of its state: "ok", why it is not ready, or its last log line if
// it has ended.
func (m *machine) says(ctx context.Context) string {
	switch {
	case m.off > 0:
		return "off"
	case !m.process.Running():
		return ended + m.lastWords()
	}
	if err := m.admin.Ready(ctx); err != nil {
		return err.Error()
	}
	return ready
}

const (
	ready = "ok"
	ended = "ended: "
)

// lastWords is the last line of the log, without its time.
func (m *machine) lastWords() string {
	line := harness.Tail(m.log, 1)
	if _, text, found := strings.Cut(line, " level="); found && strings.HasPrefix(line, "time=") {
		line = text
	}
	return line
}
