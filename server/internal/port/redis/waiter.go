package redis

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// Blocking commands, declared with Waits, are not pipelined. Each starts after the preceding commands complete, and the connection
// runs nothing else until it returns. Package blocking schedules the retries.

// waiterCheckPeriod is the interval between permission checks for a blocked client. The check also detects a disconnect that
// detectDisconnect misses because its buffer is full.
const waiterCheckPeriod = time.Second

var (
	errDisconnected   = errors.New("the client closed its side of the connection") // never sent to the client
	errMissedMessages = errors.New("CLOSED closing the connection because its subscriptions would miss messages; not applied")
	errHoldsMemory    = errors.New("TOOLARGE the command blocked for too long while holding a large request or pipeline in memory; " +
		"not applied")
)

// blockedCommand is a blocking command from its first attempt until its reply. The pipeline is empty during that time.
type blockedCommand struct {
	*link
	listener      *listener    // continues to deliver messages
	listing       *clientEntry // receives CLIENT UNBLOCK
	spec          *commands.Spec
	group         *node.Group
	roles         auth.RoleSnapshot
	memoryTimeout <-chan time.Time // nil unless the input holds shared memory
	turns         <-chan struct{}  // nil except in AWAIT
}

// handleBlocking runs a blocking command with run, and appends its reply.
func (c *connection) handleBlocking(r backend.Request, run func(*blockedCommand, context.Context, []byte) ([]byte, error)) {
	c.pipeline.awaitReplies()
	c.publishInfo()
	if c.flush() != nil {
		c.closing = true
		return
	}
	b := blockedCommand{link: c.link, listener: &c.listener, listing: &c.listing, spec: r.Spec, group: r.Group}
	b.roles.Record(r.Spec.Declaration, &c.client.grant)
	if !c.in.Shrink() { // the command or the input after it holds memory that other clients need
		b.memoryTimeout = time.After(c.backend.Config.Limits.RequestTimeout)
	}
	connCtx, stop := c.detectDisconnect()
	reply, err := run(&b, connCtx, r.Command)
	c.clients.markUnblocked(&c.listing)
	stop()
	if err == errDisconnected { // libraries cancel by half-closing, and would report a reply as a failure
		c.closing = true
		return
	}
	if err != nil {
		reply = resp.AppendError(nil, err.Error())
	} else {
		reply = commands.ForClient(reply)
	}
	c.closing = c.closing || err == errMissedMessages // later commands may depend on this one
	c.pipeline.reply(reply)
}

// retryWhileBlocked retries a command until it completes, times out or is interrupted. The error is in RESP form.
func (b *blockedCommand) retryWhileBlocked(connCtx context.Context, command []byte) ([]byte, error) {
	arrived, waiter := time.Now(), b.waiters.NewWaiter(b.group, command, b.spec.Kind)
	defer waiter.Leave()
	var deadline time.Time // zero if there is no timeout
	for isFirst := true; ; isFirst = false {
		result, err := b.attempt(connCtx, command)
		if err != nil || !commands.IsWait(result.Answer) {
			return result.Answer, err
		}
		wait := commands.ParseWait(result.Answer)
		if isFirst && wait.Timeout > 0 {
			deadline = arrived.Add(wait.Timeout)
		}
		if !deadline.IsZero() && !time.Now().Before(deadline) {
			return wait.Final, nil
		}
		if wait.Retry != nil {
			command = wait.Retry
			waiter.SetCommand(command)
		}
		if retry, err := b.awaitRetry(connCtx, waiter.Wait(result.Index, wait.Keys), deadline); !retry {
			return wait.Final, err
		}
	}
}

// attempt runs the command once. The command's own timeout does not cancel an attempt, which may already have popped an element. A
// disconnect cancels an attempt that has not reached the log.
func (b *blockedCommand) attempt(connCtx context.Context, command []byte) (node.Result, error) {
	if err := b.checkWaiter(connCtx); err != nil {
		return node.Result{}, err
	}
	timeout := b.backend.ShortTimeout
	if b.isLate { // as in waitContext
		timeout = clientCheckPeriod
	}
	ctx, cancel := context.WithTimeout(connCtx, timeout)
	defer cancel()
	b.listener.expect(command, b.spec.Kind)
	result, err := b.backend.Execute(ctx, backend.NewRequest(b.group, command, b.spec))
	b.listener.trackResult(command, b.spec.Kind, result, err)
	b.listener.settle(ctx)
	if b.isLate = err != nil && ctx.Err() != nil; err == nil {
		return result, nil
	}
	if connCtx.Err() != nil {
		return result, errDisconnected
	}
	return result, b.failure(err, b.spec.Kind)
}

// awaitRetry blocks until the next attempt is due. It returns false and no error on timeout.
func (b *blockedCommand) awaitRetry(connCtx context.Context, ready <-chan error, deadline time.Time) (bool, error) {
	var timeout <-chan time.Time
	if !deadline.IsZero() {
		timeout = time.After(time.Until(deadline))
	}
	check := time.NewTicker(waiterCheckPeriod)
	defer check.Stop()
	unblocked := b.clients.markBlocked(b.listing)
	for {
		select {
		case <-b.listener.ready():
		case <-b.listener.messages:
		case err := <-ready:
			if err != nil {
				return false, b.failure(err, b.spec.Kind)
			}
			return true, nil
		case <-b.turns:
			return true, nil
		case <-timeout:
			return false, nil
		case err := <-unblocked:
			return false, err
		case <-b.memoryTimeout:
			return false, errHoldsMemory
		case <-b.port.Stopping():
			return false, b.failure(node.ErrClosed, b.spec.Kind)
		case <-connCtx.Done():
			return false, errDisconnected
		case <-check.C:
			if err := b.checkWaiter(connCtx); err != nil {
				return false, err
			}
		}
		if b.listener.isOpen() && (b.listener.push() != nil || b.listener.hasFailed) {
			return false, errMissedMessages
		}
	}
}

// checkWaiter returns a RESP error if the client has disconnected or lost permission to run the command.
func (b *blockedCommand) checkWaiter(connCtx context.Context) error {
	switch {
	case connCtx.Err() != nil || !b.isConnected():
		return errDisconnected
	case b.isAnonymous() || b.roles.IsStale(&b.client.grant):
		return auth.ErrNoAuth
	}
	return b.permit(b.spec)
}

// detectDisconnect reads ahead in a goroutine, and cancels the returned context when the input is closed. It stops reading before
// the buffer would count against the budget. It invalidates the current command's arguments, and the caller must not use c.in until
// stop returns.
func (c *connection) detectDisconnect() (connCtx context.Context, stop func()) {
	connCtx, cancel := context.WithCancel(context.Background())
	// An error in setting a deadline means that the connection is closed, which the next read reports too.
	c.hasDeadline = false
	_ = c.port.ReadUntil(c.conn, time.Time{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		var err error
		for err == nil && !c.in.IsLarge() {
			err = c.in.Fill(c.conn)
		}
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			cancel()
		}
	}()
	return connCtx, func() {
		_ = c.conn.SetReadDeadline(time.Now())
		<-done
		_ = c.port.ReadUntil(c.conn, time.Time{})
		cancel()
	}
}
