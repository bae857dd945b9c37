package main

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/connectraft/connect/bench/state"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/node"
)

var _ trial.LoadShedder = (*cluster)(nil)

// DialAsync returns a connection whose requests are rejected immediately if their group is at its in-flight limit.
func (c *cluster) DialAsync(context.Context, int) (load.Conn, error) {
	return &asyncConn{cluster: c}, nil
}

// asyncConn calls the nodes' asynchronous API, and returns the results in request order.
type asyncConn struct {
	cluster  *cluster
	calls    []node.Call
	received int // number of calls that Receive has consumed
	// commands is a buffer shared by several commands. Fewer allocations leave more CPU time for the system under test.
	commands []byte
}

const commandsPerBuffer = 64

func (c *asyncConn) Send(_ context.Context, r load.Request) error {
	leader := c.cluster.leaders[r.Key%len(c.cluster.leaders)]
	if r.IsRead {
		key := binary.LittleEndian.AppendUint32(nil, uint32(r.Key))
		c.calls = append(c.calls, leader.GoRead(key, node.Linearizable))
		return nil
	}
	if size := state.CommandBytes(r); cap(c.commands)-len(c.commands) < size {
		c.commands = make([]byte, 0, commandsPerBuffer*size)
	}
	start := len(c.commands)
	c.commands = state.AppendCommand(c.commands, r)
	c.calls = append(c.calls, leader.Go(c.commands[start:len(c.commands):len(c.commands)]))
	return nil
}

func (c *asyncConn) Receive(ctx context.Context) error {
	_, err := c.calls[c.received].Wait(ctx)
	if c.received++; c.received == len(c.calls) {
		c.calls, c.received = c.calls[:0], 0
	}
	if errors.Is(err, node.ErrOverloaded) {
		return trial.ErrOverloaded
	}
	return err
}

func (c *asyncConn) Close() error { return nil }
