package smtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/relay"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
)

// Cluster is a cluster whose nodes run in the process of a test, on free ports and with separate data directories. Call
// its methods only from the test's goroutine.
type Cluster struct {
	t       testing.TB
	service server.Service
	nodes   []*member
	client  *client.Client
}

// member is one node. It keeps its addresses across restarts.
type member struct {
	config    *config.Config
	addresses [3]*reservedAddress // for peers, clients and operators
	server    *server.Server      // nil while it is down
	links     []*relay.Relay      // to the others, by index; nil to itself
	isDead    bool                // killed
	apart     bool                // among the nodes passed to Partition
}

// segmentBytes is the least that the default limits allow. An idle node fills four segments with zeros, and with
// segments of 64 MiB a short test would do little else.
const segmentBytes = 2 << 20

// NewCluster starts a cluster with the given number of nodes, and waits until all of them are ready. The cluster is
// closed when the test ends.
//
// The nodes have the default timeouts. On a busy machine the leader may change at any moment. A typed call through
// [Cluster.Client] is still applied exactly once; any other write in flight during a leader change has an unknown
// outcome. Blocking methods keep waiting as long as the nodes make progress.
//
// Like server.Main, the nodes keep their Maps on disk if the environment variable CONNECT_STATE_STORAGE is "disk".
func NewCluster(t testing.TB, service server.Service, nodes int) *Cluster {
	t.Helper()
	c := &Cluster{t: t, service: service}
	dir := t.TempDir() // made first, so that it is removed last
	t.Cleanup(c.close)
	var all []config.Member
	for id := range nodes {
		m := &member{addresses: [...]*reservedAddress{reserveAddress(t), reserveAddress(t), reserveAddress(t)}}
		c.nodes = append(c.nodes, m)
		all = append(all, config.Member{ID: uint64(id + 1), Peer: m.addresses[0].address(), Client: m.addresses[1].address(),
			Admin: m.addresses[2].address()})
	}
	for i, m := range c.nodes {
		m.configure(t, all, i, dir)
	}
	for id := range nodes {
		c.Start(uint64(id + 1))
	}
	for id := range nodes {
		c.WaitReady(uint64(id + 1))
	}
	var addresses []string
	for _, m := range all {
		addresses = append(addresses, m.Client)
	}
	var err error
	if c.client, err = client.Open(client.Options{Addresses: addresses, Timeout: waittest.Timeout}); err != nil {
		t.Fatal(err)
	}
	return c
}

// configure makes the configuration of a node that reaches each of the others over a link of its own.
func (m *member) configure(t testing.TB, all []config.Member, self int, dir string) {
	t.Helper()
	m.config, m.links = config.Default(), make([]*relay.Relay, len(all))
	m.config.Cluster.ID = "smtest"
	m.config.Node = config.Node{ID: all[self].ID, Data: filepath.Join(dir, strconv.Itoa(self+1))}
	m.config.Raft.Tick = disktest.Tick(m.config.Raft.Tick)
	m.config.State.Storage = os.Getenv("CONNECT_STATE_STORAGE")
	m.config.Log.Segment = segmentBytes
	for i, other := range all {
		if i != self {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			m.links[i] = relay.Start(listener, relay.To(nil, other.Peer, relay.Copy, relay.Copy))
			other.Peer = m.links[i].Address()
		}
		m.config.Members = append(m.config.Members, other)
	}
}

func (c *Cluster) member(id uint64) *member {
	c.t.Helper()
	if id == 0 || id > uint64(len(c.nodes)) {
		c.t.Fatalf("smtest: there is no node %d: want 1 to %d", id, len(c.nodes))
	}
	return c.nodes[id-1]
}

// Client returns a client of the cluster. It is closed with the cluster. A call whose context has no deadline times out
// after a minute.
func (c *Cluster) Client() *client.Client { return c.client }

// Server returns a running node, which can be called in-process.
func (c *Cluster) Server(id uint64) *server.Server {
	c.t.Helper()
	s := c.member(id).server
	if s == nil {
		c.t.Fatalf("smtest: node %d is down", id)
	}
	return s
}

// Leader waits until a leader is elected and returns its ID.
func (c *Cluster) Leader() uint64 {
	c.t.Helper()
	var leader uint64
	c.wait("no leader elected", func() error {
		for i, m := range c.nodes {
			if m.server != nil && m.server.IsLeader() && m.server.Node().Group(1).Ready() == nil {
				leader = uint64(i + 1)
				return nil
			}
		}
		return node.ErrNoLeader
	})
	return leader
}

// WaitReady waits until a node serves clients.
func (c *Cluster) WaitReady(id uint64) {
	c.t.Helper()
	s := c.Server(id)
	ended, cancel := context.WithCancel(c.t.Context())
	cancel() // so that WaitReady checks once and returns
	c.wait(fmt.Sprintf("node %d is not ready", id), func() error {
		err := s.WaitReady(ended)
		if err != nil && !errors.Is(err, context.Canceled) {
			c.t.Fatalf("smtest: node %d cannot become ready: %v", id, err)
		}
		return err
	})
}

// wait polls ask until it returns nil. It fails the test when the nodes make no progress.
func (c *Cluster) wait(failure string, ask func() error) {
	c.t.Helper()
	var last error
	if err := waittest.Until(c.String, func() bool {
		last = ask()
		return last == nil
	}); err != nil {
		c.t.Fatalf("smtest: %s: %v; %v", failure, last, err)
	}
}

// Start starts a node that is down. It recovers from its own log.
func (c *Cluster) Start(id uint64) {
	c.t.Helper()
	m := c.member(id)
	if m.server != nil {
		c.t.Fatalf("smtest: node %d is already running", id)
	}
	m.isDead = false
	c.updateLinks()
	s, err := server.OpenWith(m.config, c.service, server.Options{PeerListener: m.addresses[0].open(),
		ClientListener: m.addresses[1].open(), AdminListener: m.addresses[2].open()})
	if err != nil {
		c.t.Fatalf("smtest: start node %d: %v", id, err)
	}
	m.server = s
}

// Kill stops a node abruptly, without notifying its peers. Commands in flight on that node fail with an unknown
// outcome.
func (c *Cluster) Kill(id uint64) {
	c.t.Helper()
	m, s := c.member(id), c.Server(id)
	m.isDead = true
	c.updateLinks()
	// Close the node first, so that the server cannot transfer leadership.
	if err := errors.Join(s.Node().Close(), s.Close()); err != nil {
		c.t.Fatalf("smtest: stop node %d: %v", id, err)
	}
	m.server = nil
}

// Partition separates the given nodes from all others, until Heal. Clients still reach every node.
func (c *Cluster) Partition(ids ...uint64) {
	c.t.Helper()
	for _, m := range c.nodes {
		m.apart = false
	}
	for _, id := range ids {
		c.member(id).apart = true
	}
	c.updateLinks()
}

// updateLinks blocks the links of killed nodes and those across the partition, and unblocks the others.
func (c *Cluster) updateLinks() {
	for _, m := range c.nodes {
		for i, l := range m.links {
			if l != nil {
				l.SetBlocked(m.isDead || c.nodes[i].isDead || m.apart != c.nodes[i].apart)
			}
		}
	}
}

// Heal ends a partition.
func (c *Cluster) Heal() { c.Partition() }

func (c *Cluster) close() {
	if c.client != nil {
		_ = c.client.Close()
	}
	for i, m := range c.nodes {
		if m.server != nil {
			// As in Kill. The last leader would otherwise wait for a transfer to the nodes that are closed.
			if err := errors.Join(m.server.Node().Close(), m.server.Close()); err != nil {
				c.t.Errorf("smtest: close node %d: %v", i+1, err)
			}
		}
	}
	for _, m := range c.nodes {
		for _, l := range m.links {
			if l != nil {
				l.Close()
			}
		}
		for _, d := range m.addresses {
			d.close()
		}
	}
}

// String describes the state of each node, for test messages.
func (c *Cluster) String() string {
	text := ""
	for i, m := range c.nodes {
		state := "down"
		if m.server != nil {
			s := m.server.Node().Group(1).Status()
			state = fmt.Sprintf("%s in term %d, last index %d, applied %d", s.Role, s.Term, s.LastIndex, s.Applied)
		}
		text += fmt.Sprintf("node %d: %s\n", i+1, state)
	}
	return text
}
