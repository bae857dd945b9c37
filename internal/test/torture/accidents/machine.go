package accidents

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/harness"
)

// machine is a node with its disk and its addresses. Only the round's goroutine uses it, except for the
// addresses.
type machine struct {
	harness.Node
	name  string // A, B, C, …
	admin harness.AdminClient
	disk  *disk

	off     int // number of accidents that keep it switched off
	started time.Time

	incarnation uint64 // of its log when the accidents began; 0 if it was no member then
	harmed      bool   // its log has lost something since
	said        string // what the node said last, while the cluster recovers
}

// cluster is the machines and the file that their nodes share.
type cluster struct {
	harness.Cluster[*machine]
	dir      string
	host     string // a loopback address of this round alone
	store    *store
	machines []*machine // Nodes, and those that were dismissed
}

// newMachine adds a machine to the cluster file, and starts nothing.
func (c *cluster) newMachine(join bool) (*machine, error) {
	number := len(c.machines)
	m := &machine{name: string(rune('A' + number))}
	port := func(first int) string { return fmt.Sprintf("%s:%d", c.host, first+number) }
	m.Member = harness.Member{Client: port(7001), Peer: port(7101), Admin: port(7201), Join: join}
	m.admin = harness.AdminClient{Address: m.Admin, Timeout: 2 * time.Second}
	dir := filepath.Join(c.dir, m.name)
	m.Log = dir + ".log"
	var err error
	if m.disk, err = c.store.newDisk(dir); err != nil {
		return nil, harnessFailure(err)
	}
	m.Dir = m.disk.data()
	c.Append(m)
	c.machines = append(c.machines, m)
	return m, harnessFailure(c.WriteConfig())
}

// start starts the node of a machine that is switched on, unless it runs.
func (c *cluster) start(m *machine) error {
	if m.off > 0 || m.Running() {
		return nil
	}
	m.started = time.Now()
	return harnessFailure(c.Launch(m, nil))
}

// switchOff cuts the power of machines at the same moment. Each stays off until switchOn is called for
// it as many times.
func switchOff(machines ...*machine) error {
	harness.Kill(machines...)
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
	harness.Kill(m)
	m.off++
	c.Remove(m)
	return harnessFailure(c.WriteConfig())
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
	harness.Kill(c.machines...)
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
	case !m.Running():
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
	line := harness.Tail(m.Log, 1)
	if _, text, found := strings.Cut(line, " level="); found && strings.HasPrefix(line, "time=") {
		line = text
	}
	return line
}
