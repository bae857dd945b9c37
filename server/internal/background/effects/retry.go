package effects

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// ageOf returns the age of an item that was added at the given replicated time.
func ageOf(g *node.Group, added time.Time) time.Duration {
	return max(private.Of(g).Now().Sub(added), 0)
}

// afterFailure returns the progress of a running task whose attempt has failed with err.
func (w *worker) afterFailure(t *task, err error) *progress {
	p := &progress{failures: t.failures + 1, lastError: errorLine(err), class: retry,
		backoff: min(max(2*t.backoff, w.BackoffMin), w.BackoffMax)}
	delay := p.backoff - rand.N(p.backoff/2)
	if requested, ok := errors.AsType[*typed.RetryAfterError](err); ok {
		delay = requested.Delay
	}
	if w.MaxAge > 0 && !t.isExpiring { // a failure to abandon the item gets the full backoff
		age := ageOf(w.group, time.Unix(0, t.id))
		if left := w.MaxAge - age; left <= delay && w.runner.support.has(w.declaration.Name) {
			// Abandoning the item makes no call, so it need not wait for other retries.
			delay, p.class, p.isExpiring = left, firstAttempt, true
		}
	}
	p.due = time.Now().Add(delay)
	return p
}

// abandon passes the command that gives an item the result statemachine.ErrAbandoned to propose, and reports the item as failed.
// It returns ErrNotPending if another command removes the item first.
func (w *worker) abandon(ctx context.Context, item typed.Item, reason string, propose func(result []byte) error) error {
	if !w.runner.support.has(w.declaration.Name) {
		return invalidf("effect %s cannot abandon items until every member is connected, and runs a binary "+
			"that declares it with MaxAge or Cancelable", w.declaration.Name)
	}

	key, failure := item.Key, fmt.Errorf("%w: %s", statemachine.ErrAbandoned, reason)
	request, err := w.Result(key, nil, failure)
	if err != nil {
		return err
	}
	stored, _ := w.abandoning.LoadOrStore(item.ID, new(atomic.Bool))
	defer w.abandoning.Delete(item.ID)
	isApplied := stored.(*atomic.Bool)
	if err := propose(request.(statemachine.Request).Command); err != nil {
		return err
	}
	if !isApplied.Load() { // a deposed leader may not have applied the command yet
		if err := w.group.CatchUp(ctx); err != nil {
			return &admin.Error{Kind: admin.KindOther, Outcome: admin.Unknown, Message: fmt.Sprintf("read the result of %s: %v", key, err)}
		}
	}
	if isFirst := isApplied.Swap(false); !isFirst { // only one of several concurrent calls counts the item
		return ErrNotPending
	}
	if shouldLog := w.setError(key, failure); shouldLog {
		w.runner.backend.Logger.Warn("effect abandoned", "group", w.group.ID(), "effect", w.declaration.Name, "key", key, "error", failure)
	}
	w.failures.Add(1)
	w.abandonedItems.Add(1)
	w.abandonedInGroup.Add(1)
	return nil
}
