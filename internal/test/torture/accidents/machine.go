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

	incarnation uint64 // the log's incarnation before the first fault; 0 if it was not a member then
	lostData    bool   // the log has lost data since then
	lastReport  string // the node's last reported state during recovery
}

// cluster holds the machines and their shared cluster file.
type cluster struct {
	harness.Cluster[*machine]
	dir      string
	host     string // a loopback address reserved for this round
	store    *store
	machines []*machine // Nodes, plus the removed machines
}

// newMachine adds a machine to the cluster file without starting it.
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

// start starts the node of a machine that is switched on, unless it is already running.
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

// switchOn undoes one call of switchOff.
func (c *cluster) switchOn(m *machine) error {
	m.off--
	return c.start(m)
}

// dismiss switches a machine off permanently and removes it from the cluster file.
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

// close kills all processes and unmounts the disks.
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

// reported returns the state that the node reports: "ok", the reason why it is not ready, or its last log line if it has exited.
func (m *machine) reported(ctx context.Context) string {
	switch {
	case m.off > 0:
		return "off"
	case !m.Running():
		return ended + m.lastLogLine()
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

// lastLogLine returns the last line of the log, without its timestamp.
func (m *machine) lastLogLine() string {
	line := harness.Tail(m.Log, 1)
	if _, text, found := strings.Cut(line, " level="); found && strings.HasPrefix(line, "time=") {
		line = text
	}
	return line
}
