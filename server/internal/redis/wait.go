package redis

import (
	"context"
	"errors"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/socket"
)

// Client libraries give a command up after some seconds, close the connection and send the command again on another one. It
// must not be applied twice. So the server answers before that, and withdraws what has not reached the log when the client
// leaves.

// clientCheckPeriod is how often the server looks whether a client is still there whose commands it waits for.
const clientCheckPeriod = 100 * time.Millisecond

// beginWait begins to wait for the commands in flight. Those that a client has sent at once share the time that it has: when one
// of them was late, those after it do not have the same time once more.
func (c *connection) beginWait() (ctx context.Context, end func()) {
	ctx, cancel := c.timeout.Context(), context.CancelFunc(func() {})
	if c.isLate {
		ctx, cancel = context.WithTimeout(context.Background(), clientCheckPeriod)
	}
	if c.pipeline.kind == commands.Read {
		return ctx, cancel // a read goes on when its client leaves: see wait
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
	waiting, isLast := &p.calls[i], i == len(p.calls)-1
	var look <-chan time.Time
	if p.kind != commands.Read { // a read does no harm twice, and a client that has ended its side only may wait for the answer
		look = c.clientCheck.C
	}
	result, err := waiting.call.WaitWhile(ctx, look, c.isConnected)
	if _, lost := errors.AsType[*node.NotLeaderError](err); lost && isLast && p.kind == commands.Write && c.isConnected() {
		// The leader changed and the command is surely not applied. Nothing was sent after it on this connection, so trying
		// it again keeps the order.
		result, err = c.proposeAgain(ctx, waiting.payload)
	}
	c.isLate = c.isLate || err != nil && ctx.Err() != nil // the client may have taken its time for the answers before
	return outcome{result.Answer, err}
}

// proposeAgain proposes a command whose client is there, until it leaves.
func (c *connection) proposeAgain(ctx context.Context, command []byte) (node.Result, error) {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-c.clientCheck.C:
				if !c.isConnected() {
					leave()
				}
			}
		}
	}()
	return c.client.group.Propose(ctx, command)
}

// isConnected reports whether the client still sends, as far as the system tells.
func (c *connection) isConnected() bool { return !socket.PeerClosed(c.conn) }
