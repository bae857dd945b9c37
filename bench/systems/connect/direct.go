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

var _ trial.Refuser = (*cluster)(nil)

// DialDirectly makes a connection whose requests are refused at once when their group has no room.
func (c *cluster) DialDirectly(context.Context, int) (load.Conn, error) {
	return &direct{cluster: c}, nil
}

// direct is a connection that calls the nodes directly. It keeps a client's calls in order.
type direct struct {
	cluster *cluster
	calls   []node.Call
	ended   int // how many of them have their outcome
	// commands is a buffer for the next commands. Sharing one allocation leaves more processor time for
	// the system under test.
	commands []byte
}

// commandsAtOnce is how many commands share an allocation.
const commandsAtOnce = 64

func (d *direct) Send(_ context.Context, r load.Request) error {
	leader := d.cluster.leaders[r.Key%len(d.cluster.leaders)]
	if r.IsRead {
		key := binary.LittleEndian.AppendUint32(nil, uint32(r.Key))
		d.calls = append(d.calls, leader.GoRead(key, node.Linearizable))
		return nil
	}
	if size := state.CommandBytes(r); cap(d.commands)-len(d.commands) < size {
		d.commands = make([]byte, 0, commandsAtOnce*size)
	}
	begin := len(d.commands)
	d.commands = state.AppendCommand(d.commands, r)
	d.calls = append(d.calls, leader.Go(d.commands[begin:len(d.commands):len(d.commands)]))
	return nil
}

func (d *direct) Receive(ctx context.Context) error {
	_, err := d.calls[d.ended].Wait(ctx)
	if d.ended++; d.ended == len(d.calls) {
		d.calls, d.ended = d.calls[:0], 0
	}
	if errors.Is(err, node.ErrOverloaded) {
		return load.ErrNoRoom
	}
	return err
}

func (d *direct) Close() error { return nil }
