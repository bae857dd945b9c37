package redis

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/clientport"
	"github.com/connectraft/connect/server/internal/request/auth"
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

// handleBlocking runs a blocking command and appends its reply.
func (c *connection) handleBlocking(spec *commands.Spec, command []byte) {
	c.awaitReplies()
	c.publishInfo()
	if c.flush() != nil {
		c.closing = true
		return
	}
	var memoryTimeout <-chan time.Time
	if !c.in.Shrink() { // the command or the input after it holds memory that other clients need
		memoryTimeout = time.After(c.backend.Config.Limits.RequestTimeout)
	}
	connCtx, stop := c.detectDisconnect()
	reply, err := c.retryWhileBlocked(connCtx, spec, command, memoryTimeout)
	c.markUnblocked()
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
	c.reply(reply)
}

// retryWhileBlocked retries a command until it completes, times out or is interrupted. The error is in RESP form.
func (c *connection) retryWhileBlocked(connCtx context.Context, spec *commands.Spec, command []byte,
	memoryTimeout <-chan time.Time) ([]byte, error) {
	arrived, waiter := time.Now(), c.waiters.NewWaiter(c.client.group, command, spec.Kind)
	defer waiter.Leave()
	var deadline time.Time // zero if there is no timeout
	for isFirst := true; ; isFirst = false {
		result, err := c.attempt(connCtx, spec, command)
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
		if retry, err := c.awaitRetry(connCtx, spec, waiter.Wait(result.Index, wait.Keys), deadline, memoryTimeout); !retry {
			return wait.Final, err
		}
	}
}

// attempt runs the command once. The command's own timeout does not cancel an attempt, which may already have popped an element. A
// disconnect cancels an attempt that has not reached the log.
func (c *connection) attempt(connCtx context.Context, spec *commands.Spec, command []byte) (node.Result, error) {
	if err := c.checkWaiter(connCtx, spec); err != nil {
		return node.Result{}, err
	}
	timeout := clientport.ShortTimeout(&c.backend.Config.Limits)
	if c.isLate { // as in waitContext
		timeout = clientCheckPeriod
	}
	ctx, cancel := context.WithTimeout(connCtx, timeout)
	defer cancel()
	c.expect(command, spec.Kind)
	result, err := c.backend.Execute(ctx, c.client.group, command, spec)
	c.trackResult(command, spec.Kind, result, err)
	c.settle(ctx)
	if c.isLate = err != nil && ctx.Err() != nil; err == nil {
		return result, nil
	}
	if connCtx.Err() != nil {
		return result, errDisconnected
	}
	return result, c.failure(err, spec.Kind)
}

// awaitRetry blocks until the next attempt is due. It returns false and no error on timeout.
func (c *connection) awaitRetry(connCtx context.Context, spec *commands.Spec, ready <-chan error, deadline time.Time,
	memoryTimeout <-chan time.Time) (bool, error) {
	var timeout <-chan time.Time
	if !deadline.IsZero() {
		timeout = time.After(time.Until(deadline))
	}
	check := time.NewTicker(waiterCheckPeriod)
	defer check.Stop()
	unblocked := c.markBlocked()
	for {
		probe, messages := c.listener.signals()
		select {
		case <-probe:
		case <-messages:
		case err := <-ready:
			if err != nil {
				return false, c.failure(err, spec.Kind)
			}
			return true, nil
		case <-timeout:
			return false, nil
		case err := <-unblocked:
			return false, err
		case <-memoryTimeout:
			return false, errHoldsMemory
		case <-c.port.Stopping():
			return false, c.failure(node.ErrClosed, spec.Kind)
		case <-connCtx.Done():
			return false, errDisconnected
		case <-check.C:
			if err := c.checkWaiter(connCtx, spec); err != nil {
				return false, err
			}
		}
		if c.listener != nil && !c.pushDuringWait() {
			return false, errMissedMessages
		}
	}
}

// checkWaiter returns a RESP error if the client has disconnected or lost permission to run the command.
func (c *connection) checkWaiter(connCtx context.Context, spec *commands.Spec) error {
	switch {
	case connCtx.Err() != nil || !c.isConnected():
		return errDisconnected
	case c.isAnonymous():
		return auth.ErrNoAuth
	}
	return c.permit(spec)
}

// failure converts a node error to RESP form.
func (c *connection) failure(err error, kind commands.Kind) error {
	c.mayProxy = c.mayProxy || errors.Is(err, node.ErrRefused)
	return errors.New(c.backend.Failure(err, kind).Text)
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
