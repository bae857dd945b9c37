// Package proctest runs clusters of real processes for tests: real binaries, sockets and files, and
// a real kill -9.
package proctest

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// Cluster is a cluster of processes on loopback. Its methods are for one goroutine, except where
// they say otherwise.
type Cluster struct {
	t         testing.TB
	binary    string
	id, extra string
	Config    string // the cluster file
	Dir       string
	Args      []string // further arguments of every node
	Nodes     []*Node  // Nodes[i] has id i+1, unless Become has changed it
}

// Node is one process of a cluster.
type Node struct {
	ID                  uint64
	Client, Peer, Admin string // addresses
	HTTP                string // where it accepts typed commands as JSON; "" = nowhere
	ListenPeer          string // where it listens for peers, if that is not Peer
	Join                bool   // not an initial member
	Dir                 string // data directory
	Log                 string // file with the output of all its runs
	Program             string // overrides the cluster's binary
	Config              string // overrides the cluster's file
	// AdminTransport, if set, sends the requests to the admin port. A node with TLS or users needs one.
	AdminTransport http.RoundTripper

	cluster *Cluster
	process *harness.Process
	stopped bool // by SIGSTOP
}

// New writes the configuration of a cluster of size nodes; extra is appended to it. Nothing is
// started. Every process is killed when the test ends, on Linux also when the test is killed.
func New(t testing.TB, binary string, size int, extra string) *Cluster {
	t.Helper()
	addresses := porttest.Addresses(t, 3*size)
	var members []*Node
	for i := range size {
		members = append(members, &Node{Client: addresses[3*i], Peer: addresses[3*i+1],
			Admin: addresses[3*i+2]})
	}
	return NewWith(t, binary, "test", members, extra)
}

// NewWith is New for a cluster of the given id with the addresses of the given nodes.
func NewWith(t testing.TB, binary, id string, members []*Node, extra string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, binary: binary, id: id, extra: extra, Dir: t.TempDir()}
	c.Config = filepath.Join(c.Dir, "cluster.toml")
	for _, m := range members {
		c.append(&Node{Client: m.Client, Peer: m.Peer, Admin: m.Admin, HTTP: m.HTTP, ListenPeer: m.ListenPeer, Join: m.Join})
	}
	c.write()
	t.Cleanup(func() {
		for _, n := range c.Nodes {
			c.Kill(n)
		}
		if t.Failed() {
			c.ShowLogs()
		}
	})
	return c
}

// Add writes nodes into the configuration that are to join the cluster. Nothing is started.
func (c *Cluster) Add(size int) []*Node {
	c.t.Helper()
	addresses := porttest.Addresses(c.t, 3*size)
	for i := range size {
		c.append(&Node{Client: addresses[3*i], Peer: addresses[3*i+1], Admin: addresses[3*i+2],
			Join: true})
	}
	c.write()
	return c.Nodes[len(c.Nodes)-size:]
}

// Forget ends nodes and takes them out of the configuration.
func (c *Cluster) Forget(nodes ...*Node) {
	c.t.Helper()
	for _, n := range nodes {
		c.Kill(n)
	}
	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return slices.Contains(nodes, n) })
	c.write()
}

// Become gives a stopped node a new id and an empty directory, with which it will join.
func (c *Cluster) Become(n *Node, id uint64) {
	c.t.Helper()
	n.ID, n.Join = id, true
	n.Dir = filepath.Join(c.Dir, fmt.Sprintf("n%d", id))
	c.write()
}

// append adds a node with the next id.
func (c *Cluster) append(n *Node) {
	n.cluster, n.ID = c, uint64(len(c.Nodes)+1)
	n.Dir = filepath.Join(c.Dir, fmt.Sprintf("n%d", n.ID))
	n.Log = n.Dir + ".log"
	c.Nodes = append(c.Nodes, n)
}

// smallLog is the default for clusters without a table [log]. An idle node fills four segments with
// zeros, and with segments of 64 MiB a short test would do little else.
const smallLog = "[log]\nsegment = \"2MiB\"\n"

// DefaultTimeout is a piece of configuration for tests of the default request timeout.
const DefaultTimeout = "[limits]\nrequest_timeout = \"10s\"\n"

// patient is the default for clusters that set no request timeout. A node that waits for the processor
// or the disk may answer late, and by default the outcome of a command is unknown after 2.5 s. The
// timeout is below waittest.Timeout, so a client gets an answer.
const patient = "[limits]\nrequest_timeout = \"50s\"\n"

// write writes the configuration.
func (c *Cluster) write() {
	c.t.Helper()
	var members []harness.Member
	for _, n := range c.Nodes {
		members = append(members, harness.Member{ID: n.ID, Peer: n.Peer, Client: n.Client, Admin: n.Admin, HTTP: n.HTTP,
			ListenPeer: n.ListenPeer, Join: n.Join})
	}
	tables := c.extra
	switch {
	case strings.Contains(tables, "request_timeout"):
	case strings.Contains(tables, "[limits]\n"):
		tables = strings.Replace(tables, "[limits]\n", patient, 1)
	default:
		tables = patient + tables
	}
	if !strings.Contains(tables, "[log]") {
		tables += smallLog
	}
	if err := harness.WriteConfig(c.Config, c.id, members, tables); err != nil {
		c.t.Fatal(err)
	}
}

// Command returns the command that runs a node, not started.
func (c *Cluster) Command(n *Node) *exec.Cmd {
	args := harness.NodeArgs(cmp.Or(n.Config, c.Config), n.ID, n.Dir)
	return exec.Command(cmp.Or(n.Program, c.binary), append(args, c.Args...)...)
}

// Start starts a node's process.
func (c *Cluster) Start(n *Node) {
	c.t.Helper()
	process, err := harness.Start(c.Command(n), n.Log, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	n.process, n.stopped = process, false
}

// StartAll starts every node that does not run.
func (c *Cluster) StartAll() {
	for _, n := range c.Nodes {
		if !n.Running() {
			c.Start(n)
		}
	}
}

// Running reports whether the node was started and not ended by this package.
func (n *Node) Running() bool { return n.process != nil }

// PID returns the id of the running process.
func (n *Node) PID() int { return n.process.PID() }

// Signal sends a signal to the process. After SIGSTOP it waits until no thread of it runs.
func (n *Node) Signal(s syscall.Signal) error {
	if s == harness.SIGSTOP || s == harness.SIGCONT {
		n.stopped = s == harness.SIGSTOP
	}
	return n.process.Signal(s)
}

// Kill ends a node with SIGKILL and waits until it is gone.
func (c *Cluster) Kill(n *Node) {
	n.process.Kill()
	n.process = nil
}

// ExitCode returns the exit code in the error of a finished command; -1 for any other error.
func ExitCode(err error) int {
	if err == nil {
		return 0
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return -1
}

// Lines returns a function that reads the next line without its end.
func Lines(r io.Reader) func() (string, error) {
	buffered := bufio.NewReaderSize(r, 64<<10)
	return func() (string, error) {
		line, err := buffered.ReadString('\n')
		return strings.TrimRight(line, "\r\n"), err
	}
}

// Get asks the admin listener; the code is 0 when there is no answer. A node that the test has stopped is not waited for.
func (n *Node) Get(path string) (code int, body []byte) {
	if n.stopped {
		return 0, nil
	}
	client := harness.AdminClient{Address: n.Admin, Timeout: waittest.Timeout, Transport: n.AdminTransport}
	code, body, _ = client.Do(context.Background(), path)
	return code, body
}

// Status is the part of /status that tests look at.
type Status struct {
	ID            uint64 `json:"id"`
	Role          string `json:"role"`
	Term          uint64 `json:"term"`
	Leader        uint64 `json:"leader"`
	Applied       uint64 `json:"applied"`
	FirstIndex    uint64 `json:"first_index"`
	LastIndex     uint64 `json:"last_index"`
	SnapshotIndex uint64 `json:"snapshot_index"`
}

// Status asks a node; ok is false when it does not answer.
func (n *Node) Status() (s Status, ok bool) {
	code, body := n.Get("/status")
	return s, code == http.StatusOK && json.Unmarshal(body, &s) == nil
}

// Leader returns the running node that leads, nil when there is none.
func (c *Cluster) Leader() *Node {
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		if s, ok := n.Status(); ok && s.Role == "leader" {
			return n
		}
	}
	return nil
}

// ShowLogs writes the last lines of every node's log into the test's log.
func (c *Cluster) ShowLogs() {
	for _, n := range c.Nodes {
		c.t.Logf("node %d, last lines:\n%s", n.ID, harness.Tail(n.Log, 40))
	}
}
