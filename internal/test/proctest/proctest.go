// Package proctest runs clusters of real processes for tests: real binaries, sockets and files, and
// a real kill -9.
//
// Expect late responses and leader changes at any moment. Wait with Cluster.Await or waittest.Until. Count writes with typed calls, a
// session, or bounds that allow for each unknown outcome. To expect exact responses without a session, use Cluster.StartSteady. The
// request timeout is long unless a test asks for DefaultTimeout.
package proctest

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// Cluster is a cluster of processes on loopback. Its methods are not safe for concurrent use, unless noted otherwise.
type Cluster struct {
	harness.Cluster[*Node] // Nodes[i] has id i+1, unless Become or Forget was called
	Dir                    string
	// MayWarn allows the nodes to log warnings about their state. Otherwise such a warning fails the test.
	MayWarn bool

	t testing.TB
}

// Node is one process of a cluster.
type Node struct {
	harness.Node
	// AdminTransport, if set, sends the requests to the admin port. A node with TLS or users needs one.
	AdminTransport http.RoundTripper

	cluster *Cluster
	running bool
}

// New writes the configuration of a cluster of size nodes; extra is appended to it. Nothing is
// started. Every process is killed when the test ends, on Linux also when the test is killed.
func New(t testing.TB, binary string, size int, extra string) *Cluster {
	t.Helper()
	return NewWith(t, binary, "test", reserve(t, size), extra)
}

// reserve returns members with reserved addresses.
func reserve(t testing.TB, size int) (members []harness.Member) {
	for a := range slices.Chunk(porttest.Addresses(t, 3*size), 3) {
		members = append(members, harness.Member{Client: a[0], Peer: a[1], Admin: a[2]})
	}
	return members
}

// NewWith is like New, with the given cluster ID and member addresses.
func NewWith(t testing.TB, binary, id string, members []harness.Member, extra string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, Dir: t.TempDir()}
	c.Cluster = harness.Cluster[*Node]{ClusterID: id, Program: binary, Config: filepath.Join(c.Dir, "cluster.toml"),
		Tables: withDefaults(extra)}
	for _, m := range members {
		c.append(m)
	}
	c.write()
	t.Cleanup(func() {
		for _, n := range c.Nodes {
			c.Kill(n)
			c.rejectWarnings(n)
		}
		if t.Failed() {
			c.ShowLogs()
		}
	})
	return c
}

// rejectWarnings fails the test if any run of a node has logged an unexpected warning about its state.
func (c *Cluster) rejectWarnings(n *Node) {
	log, _ := os.ReadFile(n.Log) // the node may never have started
	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, `"state warning"`) && !c.MayWarn {
			c.t.Errorf("node %d logged: %s", n.ID, line)
		}
	}
}

// Add adds joining nodes to the configuration without starting them.
func (c *Cluster) Add(size int) []*Node {
	c.t.Helper()
	for _, m := range reserve(c.t, size) {
		m.Join = true
		c.append(m)
	}
	c.write()
	return c.Nodes[len(c.Nodes)-size:]
}

// Forget kills nodes and removes them from the configuration.
func (c *Cluster) Forget(nodes ...*Node) {
	c.t.Helper()
	for _, n := range nodes {
		c.Kill(n)
	}
	c.Remove(nodes...)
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
func (c *Cluster) append(m harness.Member) {
	n := &Node{Node: harness.Node{Member: m}, cluster: c}
	c.Append(n)
	n.Dir = filepath.Join(c.Dir, fmt.Sprintf("n%d", n.ID))
	n.Log = n.Dir + ".log"
}

// smallLog is the default for clusters without a [log] table. An idle node fills four segments with
// zeros, and with segments of 64 MiB a short test would do little else.
const smallLog = "[log]\nsegment = \"2MiB\"\n"

// DefaultTimeout is a configuration snippet for tests of the automatic request timeout. Its comment keeps
// withDefaults from setting one.
const DefaultTimeout = "[limits]\n# request_timeout is automatic\n"

// longTimeout is the default for clusters that set no request timeout. A node on an overloaded machine may respond late, and
// by default a command's outcome is unknown after 2.5 s. It is below waittest.Timeout, so clients get a response.
const longTimeout = "[limits]\nrequest_timeout = \"50s\"\n"

// withDefaults adds smallLog and longTimeout to a configuration.
func withDefaults(tables string) string {
	switch {
	case strings.Contains(tables, "request_timeout"):
	case strings.Contains(tables, "[limits]\n"):
		tables = strings.Replace(tables, "[limits]\n", longTimeout, 1)
	default:
		tables = longTimeout + tables
	}
	if !strings.Contains(tables, "[log]") {
		tables += smallLog
	}
	return tables
}

// write writes the configuration.
func (c *Cluster) write() {
	c.t.Helper()
	if err := c.WriteConfig(); err != nil {
		c.t.Fatal(err)
	}
}

// Start starts a node's process.
func (c *Cluster) Start(n *Node) {
	c.t.Helper()
	if err := c.Launch(n, nil); err != nil {
		c.t.Fatal(err)
	}
	n.running = true
}

// StartAll starts every node that is not running.
func (c *Cluster) StartAll() {
	for _, n := range c.Nodes {
		if !n.Running() {
			c.Start(n)
		}
	}
}

// Running reports whether the node was started and has not been stopped by this package.
func (n *Node) Running() bool { return n.running }

// Kill sends SIGKILL to a node and waits for it to exit.
func (c *Cluster) Kill(n *Node) {
	n.Kill()
	n.running = false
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

// Lines returns a function that reads the next line without its terminator.
func Lines(r io.Reader) func() (string, error) {
	buffered := bufio.NewReaderSize(r, 64<<10)
	return func() (string, error) {
		line, err := buffered.ReadString('\n')
		return strings.TrimRight(line, "\r\n"), err
	}
}

// Get sends a request to the admin port. The code is 0 if there is no response. It does not wait for a paused node.
func (n *Node) Get(path string) (code int, body []byte) {
	if n.Paused() {
		return 0, nil
	}
	client := harness.AdminClient{Address: n.Admin, Timeout: waittest.Timeout, Transport: n.AdminTransport}
	code, body, _ = client.Do(context.Background(), path)
	return code, body
}

// Status is the part of /status that tests use.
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

// Status returns a node's status; ok is false if it does not respond.
func (n *Node) Status() (s Status, ok bool) {
	code, body := n.Get("/status")
	return s, code == http.StatusOK && json.Unmarshal(body, &s) == nil
}

// Leader returns the running leader, or nil if there is none.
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
