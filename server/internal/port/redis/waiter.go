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
	errLeft        = errors.New("the client closed its side of the connection") // never sent to the client
	errUnheard     = errors.New("CLOSED closing the connection because its subscriptions would miss messages; not applied")
	errHoldsMemory = errors.New("TOOLARGE the command blocked for too long while holding a large request or pipeline in memory; " +
		"not applied")
)

// handleBlocking runs a blocking command and appends its reply.
func (c *connection) answerWaiting(spec *commands.Spec, command []byte) {
	c.awaitReplies()
	c.updateListing()
	if c.flush() != nil {
		c.closing = true
		return
	}
	var mustEnd <-chan time.Time
	if !c.in.Shrink() { // the command or the input after it holds memory that other clients need
		mustEnd = time.After(c.backend.Config.Limits.RequestTimeout)
	}
	present, stop := c.watchClient()
	reply, err := c.tryUntilAnswered(present, spec, command, mustEnd)
	c.markUnblocked()
	stop()
	if err == errLeft { // libraries cancel by half-closing, and would report a reply as a failure
		c.closing = true
		return
	}
	if err != nil {
		reply = resp.AppendError(nil, err.Error())
	} else {
		reply = commands.ForClient(reply)
	}
	c.closing = c.closing || err == errUnheard // later commands may depend on this one
	c.reply(reply)
}

// retryWhileBlocked retries a command until it completes, times out or is interrupted. The error is in RESP form.
func (c *connection) tryUntilAnswered(present context.Context, spec *commands.Spec, command []byte,
	mustEnd <-chan time.Time) ([]byte, error) {
	arrived, waiter := time.Now(), c.waiters.Arrive(c.client.group, command, spec.Kind)
	defer waiter.Leave()
	var deadline time.Time // zero if there is no timeout
	for isFirst := true; ; isFirst = false {
		result, err := c.attempt(present, spec, command)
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
			waiter.Become(command)
		}
		if hasTurn, err := c.awaitTurn(present, spec, waiter.Wait(result.Index, wait.Keys), deadline, mustEnd); !hasTurn {
			return wait.Final, err
		}
	}
}

// attempt runs the command once. The command's own timeout does not cancel an attempt, which may already have popped an element. A
// disconnect cancels an attempt that has not reached the log.
func (c *connection) attempt(present context.Context, spec *commands.Spec, command []byte) (node.Result, error) {
	if err := c.checkWaiter(present, spec); err != nil {
		return node.Result{}, err
	}
	timeout := clientport.ShortTimeout(&c.backend.Config.Limits)
	if c.isLate { // as in beginWait
		timeout = clientCheckPeriod
	}
	ctx, cancel := context.WithTimeout(present, timeout)
	defer cancel()
	c.expect(command, spec.Kind)
	result, err := c.backend.Execute(ctx, c.client.group, command, spec)
	c.noteAnswer(command, spec.Kind, result, err)
	c.settle(ctx)
	if c.isLate = err != nil && ctx.Err() != nil; err == nil {
		return result, nil
	}
	if present.Err() != nil {
		return result, errLeft
	}
	return result, c.failure(err, spec)
}

// awaitRetry blocks until the next attempt is due. It returns false and no error on timeout.
func (c *connection) awaitTurn(present context.Context, spec *commands.Spec, turn <-chan error, deadline time.Time,
	mustEnd <-chan time.Time) (bool, error) {
	var timeIsUp <-chan time.Time
	if !deadline.IsZero() {
		timeIsUp = time.After(time.Until(deadline))
	}
	check := time.NewTicker(waiterCheckPeriod)
	defer check.Stop()
	unblocked := c.markBlocked()
	for {
		probe, mail := c.listener.signals()
		select {
		case <-probe:
		case <-mail:
		case err := <-turn:
			if err != nil {
				return false, c.failure(err, spec)
			}
			return true, nil
		case <-timeIsUp:
			return false, nil
		case err := <-unblocked:
			return false, err
		case <-mustEnd:
			return false, errHoldsMemory
		case <-c.port.Stopping():
			return false, c.failure(node.ErrClosed, spec)
		case <-present.Done():
			return false, errLeft
		case <-check.C:
			if err := c.checkWaiter(present, spec); err != nil {
				return false, err
			}
		}
		if c.listener != nil && !c.pushDuringWait() {
			return false, errUnheard
		}
	}
}

// checkWaiter returns a RESP error if the client has disconnected or lost permission to run the command.
func (c *connection) checkWaiter(present context.Context, spec *commands.Spec) error {
	switch {
	case present.Err() != nil || !c.isConnected():
		return errLeft
	case c.isAnonymous():
		return auth.ErrNoAuth
	}
	return c.permit(spec)
}

// failure converts a node error to RESP form.
func (c *connection) failure(err error, spec *commands.Spec) error {
	c.mayProxy = c.mayProxy || errors.Is(err, node.ErrRefused)
	return errors.New(c.backend.Failure(err, spec.Kind).Text)
}

// detectDisconnect reads ahead in a goroutine, and cancels the returned context when the input is closed. It stops reading before
// the buffer would count against the budget. It invalidates the current command's arguments, and the caller must not use c.in until
// stop returns.
func (c *connection) watchClient() (present context.Context, stop func()) {
	present, leave := context.WithCancel(context.Background())
	// An error in setting a deadline means that the connection is closed, which the next read reports too.
	c.hasDeadline = false
	_ = c.port.ReadUntil(c.conn, time.Time{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		var err error
		for err == nil && !c.in.IsLarge() {
			err = c.in.Fill(c.conn)
		}
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			leave()
		}
	}()
	return present, func() {
		_ = c.conn.SetReadDeadline(time.Now())
		<-ended
		_ = c.port.ReadUntil(c.conn, time.Time{})
		leave()
	}
}
