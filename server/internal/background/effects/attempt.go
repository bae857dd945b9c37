package effects

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/statemachine"
)

// abandonedMax limits the abandoned calls of one effect on a node. Each holds a goroutine, and usually a connection.
const abandonedMax = 1000

var errGoexit = errors.New("the function called runtime.Goexit")

// call is one execution of an effect's function. result and err may be read after done is closed.
type call struct {
	done   chan struct{}
	result []byte
	err    error
}

// execute calls the effect's function and records its result. An error means that the item must be retried.
//
// A goroutine cannot be stopped, so a call that outlives its timeout is abandoned: it no longer holds a slot, but its result is
// still recorded if it has one.
func (w *worker) execute(ctx context.Context, item typed.Item) error {
	c := w.startCall(ctx, item)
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
		defer w.abandoned.release(1)
		_ = finish() // the attempt has already been reported as failed
	})
	return overdue
}

func (w *worker) startCall(ctx context.Context, item typed.Item) *call {
	c := &call{done: make(chan struct{}), err: errGoexit}
	w.runner.wg.Go(func() {
		defer close(c.done)
		ctx, cancel := context.WithTimeout(ctx, w.Timeout)
		defer cancel()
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
