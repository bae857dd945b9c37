package main

import (
	"context"
	"errors"
	"net"
	"net/rpc"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"

	"github.com/connectraft/connect/bench/hashicorp"
	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
)

// serveHashicorp runs a server until it fails. args are its index, its client address, and the peer addresses of all members.
func serveHashicorp(args []string) error {
	index, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	address, peers := args[1], args[2:]

	s := &service{state: newFSM(*hasPointers)}
	if s.node, err = hashicorp.Start(args[0], peers[index], peers, index, s.state); err != nil {
		return err
	}
	if err := rpc.RegisterName("Tally", s); err != nil {
		return err
	}

	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go rpc.ServeConn(batchWrites(conn))
	}
}

// service has the methods that a hashicorp/raft server offers through net/rpc.
type service struct {
	node  *raft.Raft
	state *fsm
}

// InspectArgs and Inspection are exported for net/rpc.
type (
	InspectArgs inspectArgs
	Inspection  inspection
)

func (s *service) Apply(command []byte, votes *int) error {
	future := s.node.Apply(command, timeout)
	if err := future.Error(); err != nil {
		return err
	}
	*votes = future.Response().(int)
	return nil
}

func (s *service) Inspect(query InspectArgs, result *Inspection) error {
	*result = Inspection(s.state.inspect(inspectArgs(query)))
	return nil
}

// Barrier fails unless this node is the leader.
func (s *service) Barrier(struct{}, *struct{}) error { return s.node.Barrier(timeout).Error() }

func (s *service) Snapshot(struct{}, *struct{}) error { return s.node.Snapshot().Error() }

func (s *service) Resign(struct{}, *struct{}) error { return s.node.LeadershipTransfer().Error() }

// hashicorpCluster sends all writes to the first leader. If that loses leadership, they fail and the run is excluded.
type hashicorpCluster struct {
	*rpc.Client
	firstLeader int
	addresses   []string
}

func startHashicorp(ctx context.Context, group *servers.Group, binary string) (cluster, error) {
	addresses, err := servers.Addresses(2 * members)
	if err != nil {
		return nil, err
	}
	c, peers := &hashicorpCluster{addresses: addresses[:members]}, addresses[members:]
	for member, address := range c.addresses {
		index := strconv.Itoa(member)
		if err := group.Start(index, binary, slices.Concat(serveArgs(), []string{index, address}, peers)...); err != nil {
			return nil, err
		}
	}

	err = trial.Await(ctx, "the nodes do not serve", func(ctx context.Context) (err error) {
		c.firstLeader, err = c.leader(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	c.Client, err = dialRPC(c.addresses[c.firstLeader])
	return c, err
}

func (c *hashicorpCluster) fill(ctx context.Context, keys keyRange) error {
	_, err := call[int](ctx, c.Client, "Tally.Apply", encodeFill(keys))
	return err
}

func (c *hashicorpCluster) vote(ctx context.Context, name string) (int, error) {
	return call[int](ctx, c.Client, "Tally.Apply", encodeVote(name))
}

func (c *hashicorpCluster) leader(ctx context.Context) (int, error) {
	for member, address := range c.addresses {
		if _, err := callOnce[struct{}](ctx, address, "Tally.Barrier", struct{}{}); err == nil {
			return member, nil
		}
	}
	return 0, errors.New("no node leads")
}

func (c *hashicorpCluster) prepareSnapshot(context.Context, int) error { return nil }

func (c *hashicorpCluster) snapshot(ctx context.Context, member int) error {
	_, err := callOnce[struct{}](ctx, c.addresses[member], "Tally.Snapshot", struct{}{})
	return err
}

// resign waits for the new leader, because a transfer is complete as soon as the old one has stepped down.
func (c *hashicorpCluster) resign(ctx context.Context, member int) error {
	if _, err := callOnce[struct{}](ctx, c.addresses[member], "Tally.Resign", struct{}{}); err != nil {
		return err
	}
	return trial.Await(ctx, "no successor", func(ctx context.Context) error {
		_, err := c.leader(ctx)
		return err
	})
}

func (c *hashicorpCluster) inspect(ctx context.Context, member int, query inspectArgs) (inspection, error) {
	result, err := callOnce[Inspection](ctx, c.addresses[member], "Tally.Inspect", InspectArgs(query))
	return inspection(result), err
}
