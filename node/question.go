package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/peerrpc"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/transport"
)

// A question is a control request, which earlier releases refuse without a log line. Its answer may be large, and is read by the
// goroutine that also delivers the peer's appends. So it has a frame of its own, which needs no decoding:
//
//	u64 id │ the answer
//
// An error is an ordinary control answer.
const kindQuestionResponse transport.Kind = 15

// Any client can cause questions, so they have limits of their own, and leave controlRequestsMax to changes of members.
const (
	outgoingServerRequestsMax = 4
	incomingServerRequestsMax = 16
)

// queryPeers is [peerrpc.Exchange.AskOthers].
func (c *control) queryPeers(ctx context.Context, group uint64, text []byte) ([][]byte, error) {
	g := c.node.Group(group)
	if g == nil {
		return nil, drive.ErrGroupNotRunning
	}
	if len(text) > peerrpc.BytesMax {
		return nil, fmt.Errorf("%w: a peer query is limited to %d bytes", ErrTooLarge, peerrpc.BytesMax)
	}
	select {
	case c.outgoingServerRequests <- struct{}{}:
		defer func() { <-c.outgoingServerRequests }()
	case <-ctx.Done():
		return nil, drive.UnknownOutcome("too many peer queries are in flight")
	}
	m := g.membership()
	others := slices.DeleteFunc(idsOf(slices.Concat(m.Voters, m.Leaving, m.Learners)), func(id uint64) bool {
		return replicaid.Same(id, g.node.id()) || c.isSilent(id)
	})
	answers := make([][]byte, len(others))
	var asking errgroup.Group
	for i, id := range others {
		asking.Go(func() (err error) {
			answers[i], err = c.askUntilSilent(ctx, group, id, text)
			return err
		})
	}
	if err := asking.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(answers, func(a []byte) bool { return len(a) == 0 }), nil
}

// isSilent reports whether this node has listened for an election timeout without hearing a peer.
func (c *control) isSilent(peer uint64) bool {
	peers := c.node.drive.Peers
	return !peers.Alive(peer) && peers.Ticks() >= int64(c.node.options.ElectionTicks)
}

// askUntilSilent returns the answer of a peer, or nil if the peer is to be left out. A broken connection does not show that the peer is
// down, so the question is repeated. It is also repeated now and then without a sign of trouble: the answer comes over the peer's own
// connection, and this node does not learn that it was dropped there.
func (c *control) askUntilSilent(ctx context.Context, group, peer uint64, text []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for c.pause(ctx) && !c.isSilent(peer) {
		}
		cancel()
	}()
	again := time.NewTicker(c.node.drive.ElectionTimeout() / 2)
	defer again.Stop()
	for {
		a, err := c.callWithResend(ctx, group, peer, controlRequest{Op: opServerRequest, Question: text}, again.C)
		if err == nil || a.Code != "" && !errors.Is(err, drive.ErrBusy) {
			return a.payload, nil
		}
		switch {
		case c.pause(ctx):
		case c.isSilent(peer):
			return nil, nil
		default:
			return nil, drive.UnknownOutcome(fmt.Sprintf("node %d did not respond", replicaid.Member(peer)))
		}
	}
}

// pause waits for a tick, and reports false if ctx ends or the node closes first.
func (c *control) pause(ctx context.Context) bool {
	select {
	case <-time.After(c.node.options.Tick):
		return true
	case <-ctx.Done():
	case <-c.node.stopping:
	}
	return false
}

// serverRequestID is the same for a peer's question and its repetitions.
type serverRequestID struct{ from, id uint64 }

// handleQuestion answers a question on a goroutine of its own. A peer that is told that this node is busy asks again.
func (c *control) handleQuestion(from, group, id uint64, text []byte) error {
	key := serverRequestID{from, id}
	if _, isRepeated := c.activeServerRequests.Load(key); isRepeated {
		return nil // the answer is still being worked on
	}
	busy := responseWithError(controlResponse{}, drive.ErrBusy)
	select {
	case c.incomingServerRequests <- struct{}{}:
	default:
		return c.send(from, group, kindControlResponse, id, busy)
	}
	c.activeServerRequests.Store(key, nil)
	c.node.background.Go(func() {
		defer func() { <-c.incomingServerRequests }()
		defer c.activeServerRequests.Delete(key)
		ctx, cancel := context.WithTimeout(c.node.ctx, c.timeout())
		defer cancel()
		answer := c.node.options.Questions.Answer(ctx, group, text)
		var err error
		if ctx.Err() != nil || c.wouldDelayAppends(from, answer) { // the answer may be incomplete if ctx has ended
			err = c.send(from, group, kindControlResponse, id, busy)
		} else {
			err = c.node.transport.Send(from, group, kindQuestionResponse, append(binary.LittleEndian.AppendUint64(nil, id), answer...))
		}
		if err != nil {
			c.node.log.Debug("failed to respond to control request", "to", from, "error", err)
		}
	})
	return nil
}

// wouldDelayAppends reports whether an answer is large and the link to a peer is congested. The peer asks again after a timeout, so on a
// slow link the answers would otherwise fill the queue until it drops appends.
func (c *control) wouldDelayAppends(peer uint64, answer []byte) bool {
	return len(answer) > controlBytesMax && c.node.peer(peer).QueueBytes > peerrpc.AnswerBytesMax
}

// handleQuestionResponse passes an answer to its caller, if that still waits.
func (c *control) handleQuestionResponse(from uint64, payload []byte) error {
	if len(payload) < 8 || len(payload) > 8+peerrpc.AnswerBytesMax {
		return drive.ErrFrame
	}
	if a, ok := c.pending.Take(binary.LittleEndian.Uint64(payload), func(a pendingRequest) bool { return a.to == from }); ok {
		a.response <- controlResponse{payload: payload[8:]}
	}
	return nil
}
