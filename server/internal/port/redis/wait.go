package redis

import (
	"context"
	"errors"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/socket"
)

// When a command times out, client libraries close the connection and retry on a new one. To avoid applying the command twice, the
// server replies before that timeout (clientport.ShortTimeout), and cancels a disconnected client's writes that have not reached
// the log.

// clientCheckPeriod is how often the server checks that a client is still connected while it waits for the client's
// writes.
const clientCheckPeriod = 100 * time.Millisecond

// waitContext returns the context for awaiting the calls in flight. A batch shares one timeout: once it has expired, the remaining
// commands get only clientCheckPeriod.
func (c *connection) waitContext() (ctx context.Context, end func()) {
	ctx, cancel := c.timeout.Context(), context.CancelFunc(func() {})
	if c.isLate {
		ctx, cancel = context.WithTimeout(context.Background(), clientCheckPeriod)
	}
	if c.pipeline.kind == commands.Read {
		return ctx, cancel // reads continue after a disconnect; see wait
	}
	if c.clientCheck == nil {
		c.clientCheck = time.NewTicker(clientCheckPeriod)
	} else {
		c.clientCheck.Reset(clientCheckPeriod)
	}
	return ctx, func() {
		c.clientCheck.Stop()
		cancel()
	}
}

// wait waits for the i-th call in flight.
func (c *connection) wait(ctx context.Context, i int) outcome {
	p := &c.pipeline
	if early, ok := p.early[i]; ok {
		return early
	}
	waiting := &p.calls[i]
	var check <-chan time.Time
	if p.kind != commands.Read { // a repeated read is harmless, and a client that has half-closed may still want the response
		check = c.clientCheck.C
	}
	result, err := c.firstAttempt(ctx, waiting, check)
	if isNotLeader(err) && p.kind == commands.Write && c.retryKeepsOrder(ctx, i) && c.isConnected() {
		// The leader changed, and the command was certainly not applied.
		result, err = c.proposeAgain(ctx, waiting.group, waiting.payload)
	}
	if p.kind == commands.Read && err == nil {
		readIndex := c.readIndexOf(waiting.group)
		if result.Index < *readIndex { // an earlier read was retried, and this one must not return an older state
			result, err = waiting.group.Read(ctx, waiting.payload, node.AtLeast(*readIndex))
		}
		*readIndex = max(*readIndex, result.Index)
	}
	c.isLate = c.isLate || err != nil && ctx.Err() != nil // ctx may also expire while a slow client reads earlier replies
	c.trackResult(waiting.payload, p.kind, result, err)
	return outcome{result.Answer, err}
}

// attempt is the result of node.Call.Wait, which may be called only once.
type attempt struct {
	result node.Result
	err    error
}

// firstAttempt waits for a call, unless retryKeepsOrder has already done so.
func (c *connection) firstAttempt(ctx context.Context, r *pendingReply, check <-chan time.Time) (node.Result, error) {
	if r.awaited != nil {
		return r.awaited.result, r.awaited.err
	}
	return private.Of(r.call).WaitWhile(ctx, check, c.isConnected)
}

// retryKeepsOrder reports whether the i-th write can be retried without being applied after a later write to the same group. Shards
// change leaders routinely, so on a sharded cluster it waits to see whether the later writes were rejected too.
func (c *connection) retryKeepsOrder(ctx context.Context, i int) bool {
	calls := c.pipeline.calls
	if !c.isSharded() {
		return i == len(calls)-1
	}
	for j := i + 1; j < len(calls); j++ {
		later := &calls[j]
		if later.group != calls[i].group {
			continue
		}
		if later.awaited == nil {
			result, err := c.firstAttempt(ctx, later, c.clientCheck.C)
			later.awaited = &attempt{result, err}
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
func (c *connection) proposeAgain(ctx context.Context, g *node.Group, command []byte) (node.Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-c.clientCheck.C:
				if !c.isConnected() {
					cancel()
				}
			}
		}
	}()
	return g.Propose(ctx, command)
}

func (c *connection) isConnected() bool { return !socket.PeerClosed(c.conn) }
