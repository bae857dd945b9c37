package effects

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/statemachine"
)

// afterFailure returns the progress of a running task whose attempt has failed with err.
func (w *worker) afterFailure(t *task, err error) *progress {
	p := &progress{failures: t.failures + 1, lastError: errorLine(err), class: retry,
		backoff: min(max(2*t.backoff, w.BackoffMin), w.BackoffMax)}
	delay := p.backoff - rand.N(p.backoff/2)
	if requested, ok := errors.AsType[*typed.RetryAfterError](err); ok {
		delay = requested.Delay
	}
	if w.MaxAge > 0 && !t.isExpiring { // a failure to abandon the item gets the full backoff
		age := max(w.runner.backend.Node.Now().Sub(time.Unix(0, t.id)), 0)
		if left := w.MaxAge - age; left <= delay {
			// Abandoning the item makes no call, so it need not wait for other retries.
			delay, p.class, p.isExpiring = left, firstAttempt, true
		}
	}
	p.due = time.Now().Add(delay)
	return p
}

// abandon passes the command that gives an item the result statemachine.ErrAbandoned to propose, and reports the item as failed.
func (w *worker) abandon(key, reason string, propose func(result []byte) error) error {
	failure := fmt.Errorf("%w: %s", statemachine.ErrAbandoned, reason)
	request, err := w.Result(key, nil, failure)
	if err != nil {
		return err
	}
	if err := propose(request.(statemachine.Request).Command); err != nil {
		return err
	}
	if shouldLog := w.setError(key, failure); shouldLog {
		w.runner.backend.Logger.Warn("effect abandoned", "group", w.group.ID(), "effect", w.declaration.Name, "key", key, "error", failure)
	}
	w.failures.Add(1)
	w.abandonedItems.Add(1)
	w.abandonedInGroup.Add(1)
	return nil
}
