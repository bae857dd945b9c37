package accidents

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/children"
)

// machine is a node with its disk and its addresses. Only the round's goroutine uses it, except for the
// addresses.
type machine struct {
	name                string // A, B, C, …
	client, peer, admin string // addresses
	disk                *disk
	log                 string // file with the output of its nodes

	id      uint64
	join    bool
	off     int // number of accidents that keep it switched off
	command *exec.Cmd
	ended   chan struct{} // closed when the process is gone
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
	starter  *children.Starter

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
	m.client, m.peer, m.admin = port(7001), port(7101), port(7201)
	dir := filepath.Join(c.dir, m.name)
	m.log = dir + ".log"
	var err error
	if m.disk, err = c.store.newDisk(dir); err != nil {
		return nil, harness(err)
	}
	c.newest++
	m.id = c.newest
	c.machines, c.members = append(c.machines, m), append(c.members, m)
	return m, c.write()
}

// write replaces the cluster file. A node that starts meanwhile reads the old one or the new one, never a part.
func (c *cluster) write() error {
	var b strings.Builder
	b.WriteString("[cluster]\nid = \"accidents\"\n")
	for _, m := range c.members {
		fmt.Fprintf(&b, "[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\njoin = %t\n", m.id, m.peer,
			m.client, m.admin, m.join)
	}
	b.WriteString(c.settings)
	next := c.file() + ".next"
	if err := os.WriteFile(next, []byte(b.String()), 0o644); err != nil {
		return harness(err)
	}
	return harness(os.Rename(next, c.file()))
}

// start starts the node of a machine that is switched on, unless it runs.
func (c *cluster) start(m *machine) error {
	if m.off > 0 || m.running() {
		return nil
	}
	log, err := os.OpenFile(m.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return harness(err)
	}
	defer log.Close()
	command := exec.Command(c.program, "-config", c.file(), "-id", fmt.Sprint(m.id), "-data", m.disk.data())
	command.Stdout, command.Stderr = log, log
	shield(command)
	if err := c.starter.Start(command); err != nil {
		return harness(err)
	}
	ended := make(chan struct{})
	m.command, m.ended, m.started, m.paused = command, ended, time.Now(), false
	go func() { // ends with the process, which kill waits for
		defer close(ended)
		_ = command.Wait() // its log shows how it ended
	}()
	return nil
}

func (m *machine) running() bool {
	if m.command == nil {
		return false
	}
	select {
	case <-m.ended:
		return false
	default:
		return true
	}
}

// kill ends processes with SIGKILL, all at once, and waits until they are gone.
func kill(machines ...*machine) {
	for _, m := range machines {
		if m.command != nil {
			_ = m.command.Process.Kill() // it may have ended by itself
		}
	}
	for _, m := range machines {
		if m.command != nil {
			<-m.ended
		}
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
	c.members = without(c.members, m)
	return c.write()
}

func without(list []*machine, m *machine) []*machine {
	var rest []*machine
	for _, other := range list {
		if other != m {
			rest = append(rest, other)
		}
	}
	return rest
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
	c.starter.Close()
	return errors.Join(errs...)
}

// httpClient opens a connection for each request, because the nodes die all the time.
var httpClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, Proxy: nil}}

// get asks the admin port. The error has what the node answered with any status but 200.
func (m *machine) get(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.admin+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := httpClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	if err == nil && response.StatusCode != http.StatusOK {
		err = errors.New(string(bytes.TrimSpace(body)))
	}
	return body, err
}

func (m *machine) status(ctx context.Context) (*admin.Status, error) {
	body, err := m.get(ctx, "/v1/status")
	if err != nil {
		return nil, err
	}
	s := new(admin.Status)
	return s, json.Unmarshal(body, s)
}

// says returns the node's own account of its state: "ok", why it is not ready, or its last log line if
// it has ended.
func (m *machine) says(ctx context.Context) string {
	switch {
	case m.off > 0:
		return "off"
	case !m.running():
		return ended + m.lastWords()
	}
	if _, err := m.get(ctx, "/readyz"); err != nil {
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
	log, err := os.ReadFile(m.log)
	if err != nil {
		return err.Error()
	}
	log = bytes.TrimSpace(log)
	line := string(log[bytes.LastIndexByte(log, '\n')+1:])
	if _, text, found := strings.Cut(line, " level="); found && strings.HasPrefix(line, "time=") {
		line = text
	}
	return line
}
