package client

import (
	"context"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// Group is one Raft group of the cluster. It is safe for concurrent use.
type Group struct {
	client *Client
	id     uint64
	leader picker // for requests that the leader must answer
	near   picker // for reads that any node can answer
	// followed is only told which node has served a stream last. A stream tries that node first.
	followed picker
}

func newGroup(c *Client, id uint64) *Group {
	g := &Group{client: c, id: id}
	g.leader.addresses, g.near.addresses = c.options.Addresses, c.options.Addresses
	g.leader.mu.preferred, g.near.mu.preferred = c.options.Addresses[0], c.options.Addresses[0]
	g.near.failsBack = true
	return g
}

// Write sends a command, which is applied at most once. A nil error means that it was applied and is durable on a
// quorum. After an error that matches [ErrUnknown] it may or may not be applied. After any other error it was not
// applied and never will be. Write does not retain command.
func (g *Group) Write(ctx context.Context, command []byte) (Result, error) {
	return g.do(ctx, attempts{request: wire.Frame{Kind: wire.Write, Payload: command}})
}

// Read executes a query at the given consistency level. Read does not retain query.
func (g *Group) Read(ctx context.Context, query []byte, level ReadLevel) (Result, error) {
	return g.do(ctx, attempts{request: wire.Frame{Kind: wire.Read, Payload: query,
		Request: wire.Request{Level: level.level, Bound: level.bound}}})
}
