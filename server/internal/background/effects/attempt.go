package effects

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

// abandonedMax limits the abandoned calls of one effect on a node. Each holds a goroutine, and usually a connection.
const abandonedMax = 1000

var errGoexit = errors.New("the function called runtime.Goexit")

// attempt lasts from the assignment of a slot to a task until the result is applied or the call fails. The scheduler's lock guards
// all fields except task.
type attempt struct {
	task *task
	// hasSlot is set until the attempt ends, except while it has stalled calls.
	hasSlot      bool
	stalledCalls int
	// isObsolete is set if the item has left the outbox or the term has ended, so that no retry follows.
	isObsolete bool
	// cancel cancels the context of the call. It is nil until the call starts.
	cancel context.CancelFunc
}

// call is one execution of an effect's function. result and err may be read after done is closed.
type call struct {
	done   chan struct{}
	result []byte
	err    error
}

// runAttempt runs a claimed item, and then records the result or schedules a retry.
func (w *worker) runAttempt(ctx context.Context, a *attempt, item typed.Item) {
	defer w.runner.gate.leave(w.group.ID(), 1)
	var err error
	if a.task.isExpiring {
		reason := fmt.Sprintf("older than %v; last error: %s", w.MaxAge, a.task.lastError)
		err = w.abandon(ctx, item, reason, func(result []byte) error { return w.record(ctx, item, result) })
		if errors.Is(err, ErrNotPending) {
			err = nil
		}
	} else {
		w.attempts.Add(1)
		err = w.execute(ctx, a, item)
	}
	if err == nil {
		w.queue.finish(a, nil)
		return
	}
	if ctx.Err() == nil {
		w.failures.Add(1)
	}
	w.report(ctx, item.Key, err)
	w.queue.finish(a, w.afterFailure(a.task, err))
}

// execute calls the effect's function and records its result. An error means that the item must be retried.
//
// A goroutine cannot be stopped, so a call that outlives its timeout is abandoned: it no longer holds a slot, but its result is
// still recorded if it has one.
func (w *worker) execute(ctx context.Context, a *attempt, item typed.Item) error {
	if item.Err != nil {
		return w.reject(ctx, item)
	}
	if item.LabelErr != nil {
		return item.LabelErr
	}
	c := w.startCall(ctx, a, item)
	finish := func() error {
		<-c.done
		if c.err != nil {
			return c.err
		}
		return w.record(ctx, item, c.result)
	}
	select {
	case <-c.done:
		return finish()
	case <-time.After(max(w.Timeout, w.Timeout+cancelTimeout)): // the sum may overflow
	}

	overdue := fmt.Errorf("the function ignores its context: it is still running after the timeout of %v", w.Timeout)
	select {
	case w.abandoned <- struct{}{}:
	default:
		w.report(ctx, item.Key, fmt.Errorf("%w; %d calls are already abandoned, so the retry waits until one returns", overdue, abandonedMax))
		select {
		case w.abandoned <- struct{}{}:
		case <-c.done:
			return finish()
		}
	}
	w.runner.wg.Go(func() {
		defer func() { <-w.abandoned }()
		_ = finish() // the attempt has already been reported as failed
	})
	return overdue
}

func (w *worker) startCall(ctx context.Context, a *attempt, item typed.Item) *call {
	c := &call{done: make(chan struct{}), err: errGoexit}
	w.runner.wg.Go(func() {
		defer close(c.done)
		ctx, endSpan := w.startSpan(ctx, item, c)
		defer endSpan()
		ctx, cancel := context.WithTimeout(context.WithValue(ctx, attemptKey{}, a), w.Timeout)
		defer cancel()
		w.queue.mu.Lock()
		a.cancel = cancel
		w.queue.mu.Unlock()
		c.err = catchPanic(func() (err error) {
			c.result, err = w.Run(ctx, w.runner.callerOf(w.group.ID()), item)
			return err
		})
	})
	return c
}

// reject records a permanent failure for an invalid item. It cannot be sent, and no snapshot can be written while it is pending.
// The failure goes through the log like any result, so that all replicas remove the item at the same index.
func (w *worker) reject(ctx context.Context, item typed.Item) error {
	request, err := w.Result(item.Key, nil, fmt.Errorf("%s: %w", item.Key, item.Err))
	if err != nil {
		return errors.Join(item.Err, err)
	}
	w.setError(item.Key, item.Err)
	w.runner.backend.Logger.Error("effect failed permanently", "group", w.group.ID(), "effect", w.declaration.Name, "key", item.Key,
		"error", item.Err)
	return w.record(ctx, item, request.(statemachine.Request).Command)
}
