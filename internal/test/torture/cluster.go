package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
)

// electionTimeout is the election timeout of the nodes: a node campaigns after one to two times this
// without a leader.
const electionTimeout = 500 * time.Millisecond

// requestTimeout is the cluster's limits.request_timeout.
const requestTimeout = 2 * time.Second

// cluster is the nodes and the network between them. A slot is the addresses and the disk for one node.
// There is one slot more than there are nodes, for a node that joins. A member that leaves frees its
// slot for a node with a new id.
type cluster struct {
	slots   []*process
	nodes   []*process // those that should run; only the run's goroutine changes them
	network *network
	disks   *disks
	sizes   string // of segments, snapshots and so on, as the configuration has them
	newest  uint64 // the newest id; none is used twice
}

// newCluster prepares a cluster of size nodes in dir and starts nothing.
func newCluster(dir, binary string, size int, random *rand.Rand, f *findings) (*cluster, error) {
	slots := size + 1
	addresses, err := freeAddresses(3*slots, random)
	if err != nil {
		return nil, err
	}
	c := &cluster{disks: new(disks), sizes: drawSizes(random)}
	var peers []string
	for i := range slots {
		p := &process{number: i, client: addresses[3*i], peer: addresses[3*i+1],
			admin: harness.AdminClient{Address: addresses[3*i+2], Timeout: time.Second}, binary: binary, findings: f}
		name := filepath.Join(dir, fmt.Sprintf("slot%d", i+1))
		p.log, p.config, p.dir = name+".log", name+".toml", filepath.Join(name, "data")
		if err := os.Mkdir(name, 0o755); err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.disks.mount(name)
		c.slots, peers = append(c.slots, p), append(peers, p.peer)
	}
	if c.network, err = newNetwork(peers); err != nil {
		return nil, errors.Join(err, c.close())
	}
	c.nodes = slices.Clone(c.slots[:size])
	for _, p := range c.nodes {
		c.assignID(p)
	}
	for _, p := range c.nodes {
		if err := c.configure(p, false); err != nil {
			return nil, errors.Join(err, c.close())
		}
	}
	return c, nil
}

// assignID gives the node in a slot an id that no node had before.
func (c *cluster) assignID(p *process) {
	c.newest++
	p.identity.Store(c.newest)
	c.network.assign(c.newest, p.number)
}

// drawSizes draws sizes so small that segments fill up and snapshots are taken and sent all the time.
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

// configure writes a node's cluster file, which lists all nodes under the addresses of their gateways: a node
// tells its peers where its file says that it is. The file is not rewritten when members come and go.
func (c *cluster) configure(p *process, join bool) error {
	var members []harness.Member
	for _, n := range c.nodes {
		m := harness.Member{ID: n.id(), Peer: c.network.gateways[n.number].Address(), Client: n.client, Admin: n.admin.Address}
		if n == p {
			m.Join, m.ListenPeer = join, p.peer
		}
		members = append(members, m)
	}
	return harness.WriteConfig(p.config, "torture", members, c.sizes)
}

// commandMax is the timeout of a CLI command.
const commandMax = 45 * time.Second

// cliArgs appends the flags that direct a CLI command at the current members.
func (c *cluster) cliArgs(args ...string) []string {
	var addresses []string
	for _, p := range c.nodes {
		addresses = append(addresses, p.admin.Address)
	}
	return append(args, "--admin", strings.Join(addresses, ","), "--timeout", commandMax.String())
}

// freeAddresses returns loopback addresses on which nothing listens. They are below the ports that
// systems give to outgoing connections, so that they stay free while a node is down.
func freeAddresses(count int, random *rand.Rand) (addresses []string, _ error) {
	const first, last, attempts = 12_000, 32_000, 10_000
	for range attempts {
		address := fmt.Sprintf("127.0.0.1:%d", first+random.IntN(last-first))
		l, err := net.Listen("tcp", address)
		if err != nil {
			continue
		}
		defer l.Close() // at the end, so that none is drawn twice
		if addresses = append(addresses, address); len(addresses) == count {
			return addresses, nil
		}
	}
	return nil, fmt.Errorf("no free ports from %d to %d", first, last)
}

// close ends all nodes at once and takes the network down.
func (c *cluster) close() error {
	kill(c.slots...)
	if c.network != nil {
		c.network.close()
	}
	return c.disks.close()
}

// startAll starts every node that does not run.
func (c *cluster) startAll() error {
	var errs []error
	for _, p := range c.nodes {
		if err := p.start(); err != nil && !errors.Is(err, errRuns) {
			errs = append(errs, fmt.Errorf("start node %d: %w", p.id(), err))
		}
	}
	return errors.Join(errs...)
}

// heal ends every fault: it heals the links, empties the disks, and resumes or starts the nodes.
func (c *cluster) heal() error {
	c.network.heal()
	err := c.disks.empty()
	for _, p := range c.nodes {
		_ = p.Resume() // fails if the node is down
	}
	return errors.Join(err, c.startAll())
}

// checkBypass is network.checkBypass for this cluster.
func (c *cluster) checkBypass() error {
	var peers []string
	for _, p := range c.slots {
		peers = append(peers, p.peer)
	}
	var members []int
	for _, p := range c.nodes {
		members = append(members, p.number)
	}
	return c.network.checkBypass(peers, members)
}

// leader returns the node that leads in the highest term, nil when there is none.
func (c *cluster) leader(ctx context.Context) (leader *process, term uint64) {
	for _, p := range c.nodes {
		if !p.Running() {
			continue
		}
		if s, err := p.status(ctx); err == nil && s.Role == "leader" && s.Term > term {
			leader, term = p, s.Term
		}
	}
	return leader, term
}

// awaitLeader waits for a leader. A timeout only means that there is nothing to break yet; the later
// wait for service reports the cause.
func (c *cluster) awaitLeader(ctx context.Context) (leader *process, term uint64, _ error) {
	err := harness.Poll(ctx, 20*time.Second, func() error {
		if leader, term = c.leader(ctx); leader == nil {
			return notHappened("no leader")
		}
		return nil
	})
	return leader, term, err
}

// awaitReady waits until every node says that it serves. A node that has ended is started again.
func (c *cluster) awaitReady(ctx context.Context, limit time.Duration) error {
	return harness.Poll(ctx, limit, func() error {
		if err := c.startAll(); err != nil {
			return err
		}
		for _, p := range c.nodes {
			if err := p.admin.Ready(ctx); err != nil {
				return fmt.Errorf("node %d is not ready: %w", p.id(), err)
			}
			p.filled.Store(false)
		}
		return nil
	})
}
