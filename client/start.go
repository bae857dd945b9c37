package client

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/deadline"
	"github.com/connectraft/connect/statemachine"
)

// Start sends a command and returns without its answer, so that one goroutine can have many under way. It waits only for
// a connection, and while a node has yet to answer as many requests as Options.Inflight. Wait must be called, and sends the
// command again where [Group.Call] would.
func (g *Group) Start(ctx context.Context, request statemachine.Request) statemachine.Pending {
	return g.start(ctx, attempts{request: frameOf(request)})
}

// Start sends a command that is carried out exactly once; see [Group.Start] and [Session.Do]. A session has at most 1,024
// writes from the oldest that was not waited for to the newest: wait for the first before you start more.
func (s *Session) Start(ctx context.Context, request statemachine.Request) statemachine.Pending {
	if request.IsRead {
		return s.group.Start(ctx, request)
	}
	ctx, cancel := s.group.bound(ctx)
	defer cancel()
	sequence, err := s.begin(ctx)
	if err != nil {
		return &pending{err: err}
	}
	p := s.group.start(ctx, attempts{session: s, request: wire.Frame{Kind: wire.Write, Payload: request.Command,
		Request: wire.Request{Session: s.id, Sequence: sequence, Acked: s.acknowledged()}}})
	p.end = func() { s.end(sequence) }
	return p
}

// pending is a request of which the first attempt was sent, or could not be.
type pending struct {
	group    *Group
	attempts attempts
	peer     *peer
	flight   flight
	unsent   error  // of the first attempt
	err      error  // there is no attempt at all
	end      func() // gives back the sequence of a session; nil = there is none
	waited   atomic.Bool
}

func (g *Group) start(ctx context.Context, a attempts) *pending {
	p := &pending{group: g, attempts: a}
	if p.err = g.prepare(&p.attempts); p.err != nil {
		return p
	}
	ctx, cancel := g.bound(ctx)
	defer cancel()
	p.peer, p.err = g.client.node(p.attempts.route.next())
	if p.err == nil && p.peer != nil {
		p.flight, p.unsent = p.peer.send(ctx, p.attempts.request)
	}
	return p
}

// Wait returns the answer of the request. It must be called once.
func (p *pending) Wait(ctx context.Context) ([]byte, error) {
	if p.waited.Swap(true) {
		return nil, &requestError{ErrUnknown, errWaited}
	}
	if p.end != nil {
		defer p.end()
	}
	if p.err != nil {
		return nil, p.err
	}
	ctx, cancel := p.group.bound(ctx)
	defer cancel()
	first := p.first
	if p.peer == nil { // too many hints
		first = p.group.attempt
	}
	r, err := p.group.repeat(ctx, p.attempts, first)
	return r.Answer, err
}

// errWaited: the first call of Wait has told what there is to tell.
var errWaited = errors.New("Wait was called before")

// first ends the attempt that start has begun.
func (p *pending) first(ctx context.Context, a *attempts) (_ Result, done bool, _ error) {
	if p.unsent != nil {
		return p.group.judge(a, p.peer.address, wire.Frame{}, p.unsent)
	}
	if a.isRepeatable() && !deadline.EndsWithin(ctx, p.peer.options.Timeout) { // see attempts.roundTrip
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.peer.options.Timeout)
		defer cancel()
	}
	reply, err := p.peer.wait(ctx, p.flight, nil)
	return p.group.judge(a, p.peer.address, reply, err)
}
