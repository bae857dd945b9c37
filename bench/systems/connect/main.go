// Connect benchmarks package node as a library, with three nodes in one process.
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/state"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

var (
	groups   = flag.Int("groups", 1, "how many groups share the keys")
	inflight = flag.Int("inflight", 0, "limit on in-flight commands per group; 0 uses the default")
)

func main() { trial.Main(open) }

// cluster has a replica of every group on each node. A group's ID is its index in leaders and states plus 1.
type cluster struct {
	nodes   []*node.Node
	leaders []*node.Group
	states  state.Groups
}

func open(ctx context.Context, directory string) (trial.System, error) {
	listen, addresses, err := servers.InProcessAddresses(3)
	if err != nil {
		return nil, err
	}
	var members []node.Member
	for i, address := range addresses {
		members = append(members, node.Member{ID: uint64(i + 1), Address: address})
	}
	c := &cluster{leaders: make([]*node.Group, *groups), states: make(state.Groups, *groups)}
	for i, member := range members {
		newMachine := func(id uint64) (statemachine.Machine, error) { return machine{&c.states[id-1][i]}, nil }
		listener, err := net.Listen("tcp", listen[i])
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		n, err := node.Open(node.Options{ClusterID: "bench", ID: member.ID, Members: members, Machines: newMachine,
			Dir: filepath.Join(directory, strconv.Itoa(i)), InflightCommands: *inflight, PeerListener: listener,
			SnapshotEntries: 1 << 40, SnapshotBytes: 1 << 50}) // Snapshots are disabled in all libraries.
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.nodes = append(c.nodes, n)
		if _, err := n.StartGroup(1, machine{&c.states[0][i]}); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err := c.createGroups(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// createGroups creates the groups concurrently, because each has to wait for its first election.
func (c *cluster) createGroups(ctx context.Context) error {
	if err := trial.Await(ctx, "no leader", func(context.Context) error { return c.findLeader(1) }); err != nil {
		return err
	}
	var wg sync.WaitGroup
	errs := make([]error, len(c.leaders))
	for i := 1; i < len(c.leaders); i++ {
		wg.Go(func() {
			id := uint64(i + 1)
			if errs[i] = c.nodes[i%len(c.nodes)].CreateGroup(ctx, id); errs[i] == nil {
				errs[i] = trial.Await(ctx, "no leader", func(context.Context) error { return c.findLeader(id) })
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// findLeader records a group's leader. The load generator calls it directly, to avoid forwarding.
func (c *cluster) findLeader(id uint64) error {
	for _, n := range c.nodes {
		replica := n.Group(id)
		if replica == nil {
			return errors.New("a node has not started the group")
		}
		if err := replica.Ready(); err != nil {
			return err
		}
		if replica.Status().Role == "leader" {
			c.leaders[id-1] = replica
		}
	}
	if c.leaders[id-1] == nil {
		return errors.New("no node is the leader")
	}
	return nil
}

func (c *cluster) Dial(context.Context, int) (load.Conn, error) {
	return &trial.Caller{Do: func(ctx context.Context, r load.Request) error {
		leader := c.leaders[r.Key%len(c.leaders)]
		if r.IsRead {
			_, err := leader.Read(ctx, binary.LittleEndian.AppendUint32(nil, uint32(r.Key)), node.Linearizable)
			return err
		}
		_, err := leader.Propose(ctx, state.Command(r))
		return err
	}}, nil
}

func (c *cluster) Check(ctx context.Context, written uint64) error {
	return c.states.Compare(ctx, written)
}

func (c *cluster) Close() error {
	var errs []error
	for _, n := range c.nodes {
		errs = append(errs, n.Close())
	}
	return errors.Join(errs...)
}

// machine adapts a state to statemachine.Machine.
type machine struct{ state *state.State }

var errNoSnapshots = fmt.Errorf("snapshots are not measured: %w", errors.ErrUnsupported)

func (m machine) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	m.state.Apply(command)
	return nil, nil
}

func (m machine) Query(key []byte) ([]byte, error) {
	return m.state.Get(int(binary.LittleEndian.Uint32(key))), nil
}

func (m machine) Snapshot(io.Writer) error { return errNoSnapshots }
func (m machine) Restore(io.Reader) error  { return errNoSnapshots }
