package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/statemachine"
)

// These types can follow the reads of a service.
var (
	_ statemachine.Streamer = (*Client)(nil)
	_ statemachine.Streamer = (*Group)(nil)
	_ statemachine.Streamer = (*Session)(nil)
)

// Stream watches a read in group 1; see [Group.Stream].
func (c *Client) Stream(ctx context.Context, request statemachine.Request, progressNotify bool) iter.Seq2[statemachine.StreamEvent, error] {
	return c.first.Stream(ctx, request, progressNotify)
}

// Stream watches a read of the session's group; see [Group.Stream]. Like any read it does not use the session, and does not
// keep it from expiring.
func (s *Session) Stream(ctx context.Context, request statemachine.Request, progressNotify bool) iter.Seq2[statemachine.StreamEvent, error] {
	return s.group.Stream(ctx, request, progressNotify)
}

// Stream watches a read. Programs usually call it through a declared command:
//
//	for hold, err := range seats.Holder.Watch(ctx, group, "1A") { … }
//
// Any node can serve a watch, and watches share connections with other requests. If the node fails, stops responding or
// has no leader, the watch moves to another node. If no node is available, Stream yields one error that matches
// [statemachine.ErrUnconfirmed] and keeps retrying, regardless of Options.Timeout.
//
// Any other error ends the stream: either [statemachine.ErrWatchLimit] or an error that [Group.Call] can return. Nodes
// whose version does not support watches are skipped. If no node supports watches, the error matches [ErrRefused].
func (g *Group) Stream(ctx context.Context, request statemachine.Request, progressNotify bool) iter.Seq2[statemachine.StreamEvent, error] {
	return func(yield func(statemachine.StreamEvent, error) bool) {
		s := &stream{group: g, yield: yield,
			request: wire.Frame{Kind: wire.Watch, Request: wire.Request{Group: g.id, Confirms: progressNotify}, Payload: request.Command}}
		err := g.client.options.checkSize(request.Command)
		if !request.IsRead {
			err = &requestError{ErrRefused, errors.New("only a read can be watched")}
		}
		if err == nil {
			err = s.run(ctx)
		}
		if err != errLoopLeft {
			yield(statemachine.StreamEvent{}, err)
		}
	}
}

// errLoopLeft ends a stream whose caller wants no more items.
var errLoopLeft = errors.New("watch stopped by the caller")

// stream is one loop over Stream. It runs on the goroutine of that loop, and has a subscriber on at most one node at a time.
type stream struct {
	group   *Group
	request wire.Frame
	yield   func(statemachine.StreamEvent, error) bool
	hint    string // the leader that a node has named last; "" = none
	search  search
}

// The pauses of a stream are random around these times, so that the subscribers of a node do not move all at once.
const (
	movePauseFirst = 20 * time.Millisecond // after the stream has lost its node
	movePauseMax   = time.Second           // between two passes over the nodes
)

// run returns the error that ends the stream.
func (s *stream) run(ctx context.Context) error {
	client := s.group.client
	s.search = search{since: time.Now()}
	for pause := movePauseFirst; ; pause = min(2*pause, movePauseMax) {
		wasServed, err := s.pass(ctx)
		if wasServed {
			pause = movePauseFirst
		} else if err == nil {
			err = s.judge()
		}
		if err != nil {
			return err
		}
		if !client.sleep(ctx, pause/2+rand.N(pause)) {
			return s.search.ended(ctx)
		}
	}
}

// pass tries the nodes in turn, until one has served the stream and then failed, or none is left. An error ends the stream.
func (s *stream) pass(ctx context.Context) (wasServed bool, _ error) {
	for {
		address := s.nextNode()
		if address == "" {
			return false, nil
		}
		p, err := s.group.client.peerAt(address)
		if err != nil {
			return false, err
		}
		v := visit{address: address, err: errNotSent}
		if p != nil { // else the client has too many peers
			v = s.visit(ctx, p)
		}
		switch {
		case v.isFinal:
			return false, v.err
		case ctx.Err() != nil:
			return false, s.search.ended(ctx)
		case s.group.client.closing.Err() != nil:
			return false, ErrClosed
		}
		s.search.add(v)
		if v.wasServed {
			return true, nil
		}
	}
}

// nextNode returns a node that this pass has not tried, or "". It prefers the node that has served a stream of the group last, and
// then goes by Options.Addresses. Leaders that are known only from hints follow, and then the nodes that were silent recently.
func (s *stream) nextNode() (address string) {
	g := s.group
	for _, a := range slices.Concat([]string{g.followed.next()}, g.client.options.Addresses, []string{g.leader.next(), s.hint}) {
		if a == "" || s.search.hasTried(a) {
			continue
		}
		if !g.client.avoids(a) {
			return a
		}
		if address == "" {
			address = a
		}
	}
	return address
}

// judge ends a pass in which no node has served the stream. It tells the caller if that is due. An error ends the stream.
func (s *stream) judge() error {
	doubt, final := s.search.endPass(&s.group.client.options)
	if doubt != nil && !s.yield(statemachine.StreamEvent{}, doubt) {
		return errLoopLeft
	}
	return final
}

// visit follows the read on one node, for as long as that works.
func (s *stream) visit(ctx context.Context, p *peer) visit {
	v := visit{address: p.address}
	// Like a read, the first answer has Options.Timeout on any one node.
	first, cancel := context.WithTimeout(ctx, p.options.Timeout)
	defer cancel()
	sub, err := s.subscribe(first, p)
	if err != nil {
		p.noteSilence(err)
		return v.failed(err)
	}
	defer sub.cancel()
	notice, end, err := sub.next(first)
	cancel()
	if end == nil && err == nil {
		p.noteSilence(nil)
		s.group.followed.prefer(p.address)
		v.wasServed, s.search = true, search{}
	}
	for ; end == nil && err == nil; notice, end, err = sub.next(ctx) {
		if !s.yield(statemachine.StreamEvent(notice), nil) {
			return v.final(errLoopLeft)
		}
	}
	if err != nil {
		v.cause = notNow // the node is not silent, or its connection would have ended
		return v.failed(err)
	}
	v.isStale = time.Since(end.at) > movePauseMax
	if end.reply.Kind == lost {
		err = sub.conn.reason()
	}
	if !v.isStale || err == nil {
		err = p.noteResult(sub.conn, &end.reply, err)
	}
	if err != nil {
		return v.failed(err)
	}
	return v.answered(&end.reply)
}

// subscribe sends the request to a node, if that node can follow reads.
func (s *stream) subscribe(ctx context.Context, p *peer) (*subscriber, error) {
	if err := p.recentDialFailure(); err != nil {
		return nil, err
	}
	conn, err := p.connect(ctx)
	if err != nil {
		return nil, err
	}
	reply, err := conn.askToFollow(ctx)
	if err != nil {
		return nil, err
	}
	if reply.Status != wire.OK {
		return nil, errCannotFollow
	}
	if reply.Leader != "" {
		s.hint = reply.Leader
	}
	return conn.subscribe(ctx, s.request)
}

// visit is the outcome of following a read on one node.
type visit struct {
	address   string
	err       error // why it has ended
	cause     cause
	isFinal   bool // err ends the stream
	wasServed bool // the node has sent an answer
	isStale   bool // the caller's loop was busy for long after the end, so err says nothing about the node now
}

// cause is the kind of reason for which a node does not serve a stream.
type cause uint8

const (
	unreachable cause = iota
	notNow            // the node stops, has failed, or is overloaded or slow
	noLeader
	// Waiting does not help against the causes below. A stream that has met several of them ends with the one listed last.
	tooOld
	noGroup
	noRoom
)

func (v visit) final(err error) visit {
	v.err, v.isFinal = err, true
	return v
}

// failed completes a visit that has ended without a reply.
func (v visit) failed(err error) visit {
	if refused, ok := errors.AsType[*refusedError](err); ok { // by the login
		return v.final(&requestError{ErrRefused, refused})
	}
	v.err = fmt.Errorf("%s: %w", v.address, err)
	if errors.Is(err, errCannotFollow) {
		v.cause, v.err = tooOld, &requestError{ErrRefused, v.err}
	} else if errors.Is(err, errRetired) {
		v.cause = notNow
	}
	return v
}

// answered completes a visit that the node has ended with a reply.
func (v visit) answered(reply *wire.Frame) visit {
	if reply.Kind == skipped {
		return v.final(&requestError{ErrTooLarge, errOversized(v.address)})
	}
	refusal := &refusedError{v.address, string(reply.Payload)}
	v.cause, v.err = notNow, refusal
	switch reply.Status {
	case wire.Refused:
		v.cause, v.err = tooOld, &requestError{ErrRefused, refusal}
		v.isFinal = statemachine.ParseError(refusal.text).Code() != "UPGRADING" // then another node knows the read
	case wire.TooLarge:
		return v.final(&requestError{ErrTooLarge, refusal})
	case wire.NoLeader:
		v.cause = noLeader
	case wire.NoGroup:
		v.cause, v.err = noGroup, &requestError{ErrUnavailable, refusal}
	case wire.FollowLimit:
		v.cause = noRoom // the code in its text matches statemachine.ErrWatchLimit
	}
	return v
}
