package redis

import (
	"context"
	"errors"
	"time"

	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// When a command times out, client libraries close the connection and retry on a new one. To avoid applying the command twice, the
// server replies before that timeout (Backend.ShortTimeout), and cancels a disconnected client's writes that have not reached
// the log.

// clientCheckPeriod is how often the server checks that a client is still connected while it waits for the client's
// writes.
const clientCheckPeriod = 100 * time.Millisecond

// waitContext returns the context for awaiting the calls in flight. A batch shares one timeout: once it has expired, the remaining
// commands get only clientCheckPeriod.
func (p *pipeline) waitContext() (ctx context.Context, end func()) {
	ctx, cancel := p.timeout.Context(), context.CancelFunc(func() {})
	if p.isLate {
		ctx, cancel = context.WithTimeout(context.Background(), clientCheckPeriod)
	}
	if p.kind == commands.Read {
		return ctx, cancel // reads continue after a disconnect; see wait
	}
	if p.clientCheck == nil {
		p.clientCheck = time.NewTicker(clientCheckPeriod)
	} else {
		p.clientCheck.Reset(clientCheckPeriod)
	}
	return ctx, func() {
		p.clientCheck.Stop()
		cancel()
	}
}

// wait waits for the i-th call in flight.
func (p *pipeline) wait(ctx context.Context, i int) outcome {
	waiting := &p.calls[i]
	if waiting.early != nil {
		return *waiting.early
	}
	var check <-chan time.Time
	if p.kind != commands.Read { // a repeated read is harmless, and a client that has half-closed may still want the response
		check = p.clientCheck.C
	}
	result, err := p.firstAttempt(ctx, waiting, check)
	if isNotLeader(err) && p.kind == commands.Write && p.retryKeepsOrder(ctx, i) && p.isConnected() {
		// The leader changed, and the command was certainly not applied.
		result, err = p.proposeAgain(ctx, waiting.group, waiting.payload)
	}
	if p.kind == commands.Read && err == nil {
		readIndex := p.readIndexOf(waiting.group)
		if result.Index < *readIndex { // an earlier read was retried, and this one must not return an older state
			result, err = waiting.group.Read(ctx, waiting.payload, node.AtLeast(*readIndex))
		}
		*readIndex = max(*readIndex, result.Index)
	}
	p.isLate = p.isLate || err != nil && ctx.Err() != nil // ctx may also expire while a slow client reads earlier replies
	p.listener.trackResult(waiting.payload, p.kind, result, err)
	return outcome{result, err}
}

// firstAttempt waits for a call, unless retryKeepsOrder has already done so.
func (p *pipeline) firstAttempt(ctx context.Context, r *pendingReply, check <-chan time.Time) (node.Result, error) {
	if r.awaited != nil {
		return r.awaited.result, r.awaited.err
	}
	return private.Of(r.call).WaitWhile(ctx, check, p.isConnected)
}

// retryKeepsOrder reports whether the i-th write can be retried without being applied after a later write to the same group. Shards
// change leaders routinely, so on a sharded cluster it waits to see whether the later writes were rejected too.
func (p *pipeline) retryKeepsOrder(ctx context.Context, i int) bool {
	calls := p.calls
	if !p.isSharded() {
		return i == len(calls)-1
	}
	for j := i + 1; j < len(calls); j++ {
		later := &calls[j]
		if later.group != calls[i].group {
			continue
		}
		if later.awaited == nil {
			result, err := p.firstAttempt(ctx, later, p.clientCheck.C)
			later.awaited = &outcome{result, err}
		}
		if !isNotLeader(later.awaited.err) {
			return false
		}
	}
	return true
}

func isNotLeader(err error) bool {
	_, ok := errors.AsType[*node.NotLeaderError](err)
	return ok
}

// proposeAgain retries a proposal, and cancels it if the client disconnects.
func (p *pipeline) proposeAgain(ctx context.Context, g *node.Group, command []byte) (node.Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for async.Await(ctx, p.clientCheck.C) {
			if !p.isConnected() {
				cancel()
			}
		}
	}()
	return g.Propose(ctx, command)
}
