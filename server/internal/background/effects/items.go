package effects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/protocol/listing"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/node"
)

// ErrNotPending means that the group has no item with the given key. After a split, another group may have it.
var ErrNotPending = errors.New("no pending item has this key")

// Names returns the names of the declared effects.
func (r *Runner) Names() (names []string) {
	for _, e := range r.effects {
		names = append(names, e.declaration.Name)
	}
	return names
}

// List returns the first limit items of an outbox whose IDs are greater than after. Like Retry and Cancel, it returns a
// *node.NotLeaderError unless this node runs the group's effects.
func (r *Runner) List(ctx context.Context, group uint64, effect string, after int64, limit int) ([]listing.Effect, error) {
	w, err := r.workerOf(group, effect)
	if err != nil {
		return nil, err
	}
	pending, err := w.fetch(ctx, node.Linearizable, typed.Selection{After: max(after, 0), Limit: max(limit, 0), OnlyIDs: true})
	items := make([]listing.Effect, len(pending))
	for i, item := range pending {
		items[i] = w.describe(item)
	}
	return items, err
}

// Retry ends the backoff of an item. It does nothing if the item is running or waits for a slot.
func (r *Runner) Retry(ctx context.Context, group uint64, key string) error {
	w, item, err := r.find(ctx, group, key)
	if err != nil {
		return err
	}
	if r.isPaused() {
		return invalidf("effects are paused; run connect effects resume")
	}
	w.queue.mu.Lock()
	defer w.queue.dispatchAndUnlock()
	switch t := w.queue.tasks[item.ID]; {
	case t == nil:
	case t.state == blocked:
		return invalidf("%s waits for an earlier item with the same order key; retry or cancel that item", key)
	case t.state == delayed:
		w.queue.moveLocked(t, ready)
		t.due, t.isExpiring = time.Time{}, false
	}
	return nil
}

func (r *Runner) workerOf(group uint64, effect string) (*worker, error) {
	i := slices.Index(r.Names(), effect)
	if i < 0 {
		return nil, invalidf("unknown effect %q: the service declares %q", effect, r.Names())
	}
	if outboxes := r.outboxesOf(group); outboxes != nil {
		if w := outboxes[i].worker.Load(); w != nil {
			return w, nil
		}
	}
	return nil, &node.NotLeaderError{}
}

func (r *Runner) find(ctx context.Context, group uint64, key string) (w *worker, item typed.Item, err error) {
	effect, _, id, ok := typed.ParseEffectKey(key)
	if !ok {
		return nil, item, invalidf("malformed key %q: want EFFECT-GROUP-TIME-COUNTER", key)
	}
	if w, err = r.workerOf(group, effect); err != nil {
		return nil, item, err
	}
	items, err := w.fetch(ctx, node.Linearizable, typed.Selection{IDs: []int64{id}, OnlyIDs: true})
	if err != nil {
		return nil, item, err
	}
	if len(items) == 0 || items[0].Key != key {
		return nil, item, ErrNotPending
	}
	return w, items[0], nil
}

// describe returns a pending item for operators. Its State is "running", "backoff", "blocked",
// "ready" or "paused". NextAttempt is set during a backoff. Attempts and LastError cover the current term.
func (w *worker) describe(pending typed.Item) listing.Effect {
	item := listing.Effect{Group: w.group.ID(), Name: w.declaration.Name, ID: pending.ID,
		Key: pending.Key, OrderKey: pending.OrderKey, Tenant: pending.Tenant, State: "ready",
		Age: ageOf(w.group, time.Unix(0, pending.ID)).Seconds(), Cancelable: w.IsCancelable}
	if w.runner.isPaused() {
		item.State = "paused"
		return item
	}
	w.queue.mu.Lock()
	defer w.queue.mu.Unlock()
	t := w.queue.tasks[item.ID]
	if t == nil {
		return item
	}
	item.Attempts, item.LastError = t.failures, t.lastError
	if item.LastError != "" && w.runner.backend.Config.Access.HideEffectErrors {
		item.LastError = "hidden by access.hide_effect_errors"
	}
	switch {
	case t.state == blocked:
		item.State = "blocked"
	case t.state == running:
		item.State, item.Attempts = "running", t.failures+1
	case time.Until(t.due) > 0:
		item.State, item.NextAttempt = "backoff", t.due.UTC()
	}
	return item
}

func invalidf(format string, args ...any) error {
	return &admin.Error{Kind: admin.KindInvalid, Outcome: admin.NotDone, Message: fmt.Sprintf(format, args...)}
}
