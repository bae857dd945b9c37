package client

import (
	"context"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/statemachine"
)

// These types can send typed commands to a service.
var (
	_ statemachine.Starter = (*Client)(nil)
	_ statemachine.Starter = (*Group)(nil)
	_ statemachine.Starter = (*Session)(nil)
)

// Call sends a command to the first group and returns its answer; see [Group.Call].
func (c *Client) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	return c.first.Call(ctx, request)
}

// Start sends a command to the first group; see [Group.Start].
func (c *Client) Start(ctx context.Context, request statemachine.Request) statemachine.Pending {
	return c.first.Start(ctx, request)
}

// Call sends a command and returns its answer. Programs usually call it through a declared command:
//
//	hold, err := seats.Reserve.Call(ctx, group, seats.ReserveArgs{Seat: "1A", Who: "ann", For: time.Minute})
//
// The error of a write means the same as in [Group.Write]. Reads are linearizable; for other levels see [Group.At].
func (g *Group) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	r, err := g.do(ctx, attempts{request: frameOf(request)})
	return r.Answer, err
}

func frameOf(r statemachine.Request) wire.Frame {
	if r.IsRead {
		return wire.Frame{Kind: wire.Read, Payload: r.Command}
	}
	return wire.Frame{Kind: wire.Write, Payload: r.Command}
}

// Call sends a command that is applied exactly once; see [Session.Do].
func (s *Session) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	if request.IsRead {
		return s.group.Call(ctx, request)
	}
	r, err := s.Do(ctx, request.Command)
	return r.Answer, err
}

// At returns a caller whose reads use the given level: seats.Holder.Call(ctx, g.At(client.Lease), "1A").
func (g *Group) At(level ReadLevel) statemachine.Caller { return leveled{g, level} }

type leveled struct {
	group *Group
	level ReadLevel
}

func (l leveled) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	if !request.IsRead {
		return l.group.Call(ctx, request)
	}
	r, err := l.group.Read(ctx, request.Command, l.level)
	return r.Answer, err
}
