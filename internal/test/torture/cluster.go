package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
)

// electionTimeout is the election timeout of the nodes: a node campaigns after one to two times this
// without a leader.
const electionTimeout = 500 * time.Millisecond

// requestTimeout is the cluster's limits.request_timeout.
const requestTimeout = 2 * time.Second

// cluster holds the nodes and the network between them. A slot provides the addresses and disk for one node. There is one
// spare slot for a joining node. A removed member frees its slot for a node with a new ID.
type cluster struct {
	harness.Cluster[*process] // Nodes are those that should run; only the run's goroutine changes them

	slots   []*process
	network *network
	disks   *disks
}

// newCluster prepares a cluster of size nodes in dir without starting them.
func newCluster(dir, binary string, size int, random *rand.Rand, f *findings) (*cluster, error) {
	c := &cluster{disks: new(disks)}
	c.Cluster = harness.Cluster[*process]{ClusterID: "torture", Program: binary, Tables: drawSizes(random), Prepare: prepareCommand}
	var peers []string
	var err error
	for i := range size + 1 {
		p := &process{cluster: c, number: i, findings: f}
		for _, address := range []*string{&p.Client, &p.ListenPeer, &p.Admin} {
			if *address, _, err = porttest.Reserve(); err != nil {
				return nil, errors.Join(err, c.close())
			}
		}
		p.admin = harness.AdminClient{Address: p.Admin, Timeout: time.Second}
		name := filepath.Join(dir, fmt.Sprintf("slot%d", i+1))
		p.Log, p.Config, p.Dir = name+".log", name+".toml", filepath.Join(name, "data")
		if err := os.Mkdir(name, 0o755); err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.disks.mount(name)
		c.slots, peers = append(c.slots, p), append(peers, p.ListenPeer)
	}
	if c.network, err = newNetwork(peers); err != nil {
		return nil, errors.Join(err, c.close())
	}
	for _, p := range c.slots[:size] {
		c.add(p)
	}
	for _, p := range c.Nodes {
		if err := c.configure(p, false); err != nil {
			return nil, errors.Join(err, c.close())
		}
	}
	return c, nil
}

// add makes the node in a slot a member, with a previously unused ID.
func (c *cluster) add(p *process) {
	c.Append(p)
	p.Peer = c.network.gateways[p.number].Address()
	p.identity.Store(p.ID)
	c.network.assign(p.ID, p.number)
}

// drawSizes chooses random sizes that are small enough to cause frequent segment rotations, snapshots and snapshot transfers.
func drawSizes(random *rand.Rand) string {
	var b strings.Builder
	segment := []string{"128KiB", "256KiB", "1MiB"}[random.IntN(3)]
	fmt.Fprintf(&b, "[raft]\ntick = \"%v\"\nelection_ticks = 10\nreplace_after = \"1s\"\n", electionTimeout/10)
	fmt.Fprintf(&b, "[log]\nsegment = %q\ncache = \"1MiB\"\n", segment)
	fmt.Fprintf(&b, "[snapshot]\nentries = %d\n", 50+random.IntN(400))
	fmt.Fprintf(&b, "[limits]\ncommand = \"16KiB\"\nentry = \"32KiB\"\nrequest_timeout = \"%v\"\n",
		requestTimeout)
	return b.String()
}

// configure writes a node's cluster file. It lists all nodes under their gateway addresses, because a node advertises the
// address in its file. The file is not rewritten when the membership changes.
func (c *cluster) configure(p *process, join bool) error {
	members := c.Members()
	members[slices.Index(c.Nodes, p)].Join = join
	return harness.WriteConfig(p.Config, c.ClusterID, members, c.Tables)
}

// commandMax is the timeout of a CLI command.
const commandMax = 45 * time.Second

// cliArgs appends the flags that direct a CLI command at the current members.
func (c *cluster) cliArgs(args ...string) []string {
	var addresses []string
	for _, p := range c.Nodes {
		addresses = append(addresses, p.Admin)
	}
	return append(args, "--admin", strings.Join(addresses, ","), "--timeout", commandMax.String())
}

// close kills all nodes at once and takes the network down.
func (c *cluster) close() error {
	kill(c.slots...)
	if c.network != nil {
		c.network.close()
	}
	return c.disks.close()
}

// startAll starts every node that is not running.
func (c *cluster) startAll() error {
	var errs []error
	for _, p := range c.Nodes {
		if err := p.start(); err != nil && !errors.Is(err, errAlreadyRunning) {
			errs = append(errs, fmt.Errorf("start node %d: %w", p.id(), err))
		}
	}
	return errors.Join(errs...)
}

// heal ends every fault: it heals the links, empties the disks, and resumes or starts the nodes.
func (c *cluster) heal() error {
	c.network.heal()
	err := c.disks.empty()
	for _, p := range c.Nodes {
		_ = p.Resume() // fails if the node is down
	}
	return errors.Join(err, c.startAll())
}

// checkBypass calls network.checkBypass with the cluster's peer addresses and member slots.
func (c *cluster) checkBypass() error {
	var peers []string
	for _, p := range c.slots {
		peers = append(peers, p.ListenPeer)
	}
	var members []int
	for _, p := range c.Nodes {
		members = append(members, p.number)
	}
	return c.network.checkBypass(peers, members)
}

// leader returns the leader with the highest term, or nil.
func (c *cluster) leader(ctx context.Context) (leader *process, term uint64) {
	for _, p := range c.Nodes {
		if !p.Running() {
			continue
		}
		if s, err := p.status(ctx); err == nil && s.Role == "leader" && s.Term > term {
			leader, term = p, s.Term
		}
	}
	return leader, term
}

// awaitLeader waits for a leader. A timeout is not a violation, and only skips the current fault. The later
// availability check reports the cause.
func (c *cluster) awaitLeader(ctx context.Context) (leader *process, term uint64, _ error) {
	err := harness.Poll(ctx, 20*time.Second, func() error {
		if leader, term = c.leader(ctx); leader == nil {
			return notHappened("no leader")
		}
		return nil
	})
	return leader, term, err
}

// awaitReady waits until every node is ready. It restarts nodes that have exited.
func (c *cluster) awaitReady(ctx context.Context, limit time.Duration) error {
	return harness.Poll(ctx, limit, func() error {
		if err := c.startAll(); err != nil {
			return err
		}
		for _, p := range c.Nodes {
			if err := p.admin.Ready(ctx); err != nil {
				return fmt.Errorf("node %d is not ready: %w", p.id(), err)
			}
			p.filled.Store(false)
		}
		return nil
	})
}
