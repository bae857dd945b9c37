package effects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/connectraft/connect/internal/protocol/listing"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/node"
)

const (
	// cancelPageItems is how many items one call of CancelOrder examines.
	cancelPageItems = 256
	// cancelPosition formats the progress of CancelOrder: the IDs of the first match, the last examined item, and the last to examine.
	cancelPosition = "%d.%d.%d"
)

// Cancel records statemachine.ErrAbandoned as the result of an item, and then cancels the context of a running attempt. It returns
// ErrNotPending if another result reaches the log first.
func (r *Runner) Cancel(ctx context.Context, group uint64, key string) error {
	w, item, err := r.find(ctx, group, key)
	if err != nil {
		return err
	}
	if err := w.checkCancelable(); err != nil {
		return err
	}
	return w.cancel(ctx, item)
}

// CancelOrder cancels the items of req.Order in one page of the outbox. Items that are added after the first page are kept.
//
// The oldest item is canceled last, in a page of its own. Until then it blocks the others, which would otherwise be attempted.
func (r *Runner) CancelOrder(ctx context.Context, req listing.Request) (page listing.Page, err error) {
	w, err := r.workerOf(req.Group, req.Order.Effect)
	if err != nil {
		return page, err
	}
	if err := cmp.Or(w.checkCancelable(), w.group.CatchUp(ctx)); err != nil {
		return page, err
	}
	var head, after int64
	last := w.state().backlog.NewestID
	if req.Position != "" {
		if _, err := fmt.Sscanf(req.Position, cancelPosition, &head, &after, &last); err != nil {
			return page, invalidf("invalid position %.100q", req.Position)
		}
	}
	selection, isFinal := typed.Selection{After: after, Limit: cancelPageItems, OnlyIDs: true}, after >= last
	if isFinal {
		if head == 0 {
			return page, nil
		}
		selection.IDs, selection.Limit = []int64{head}, 0
	}
	items, err := w.fetch(ctx, node.Linearizable, selection)
	if err != nil {
		return page, err
	}
	var matches []typed.Item
	after = last // if no item is left
	for _, item := range items {
		after = item.ID
		switch {
		case item.ID > last, !isLabel(item.OrderKey, req.Order.OrderKey), !isLabel(item.Tenant, req.Order.Tenant):
		case head == 0:
			head = item.ID
		default:
			matches = append(matches, item)
		}
	}
	if !isFinal {
		page.Next = fmt.Sprintf(cancelPosition, head, after, last)
	}
	page.Canceled, err = w.cancelAll(ctx, matches)
	return page, err
}

// isLabel reports whether an operator's text is a label, either in full or as it is listed.
func isLabel(label, text string) bool { return label == text || label == typed.ShortLabel(text) }

// IsCancellation reports whether this node is proposing a command to cancel an item for an operator.
func (r *Runner) IsCancellation(command []byte) bool {
	_, ok := r.cancellations.Load(string(command))
	return ok
}

func (w *worker) checkCancelable() error {
	if !w.IsCancelable {
		return invalidf("effect %s is not declared Cancelable, so its result handler could mistake a cancellation for a rejection",
			w.declaration.Name)
	}
	return nil
}

// cancelAll cancels items concurrently, so that they share log entries. It skips those that are no longer pending.
func (w *worker) cancelAll(ctx context.Context, items []typed.Item) (canceled int, first error) {
	errs := make([]error, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { errs[i] = w.cancel(ctx, item) })
	}
	wg.Wait()
	for _, err := range errs {
		if err == nil {
			canceled++
		} else if !errors.Is(err, ErrNotPending) {
			first = cmp.Or(first, err)
		}
	}
	return canceled, first
}

func (w *worker) cancel(ctx context.Context, item typed.Item) error {
	err := w.abandon(ctx, item, "canceled by an operator", func(result []byte) error {
		w.runner.cancellations.Store(string(result), nil)
		defer w.runner.cancellations.Delete(string(result))
		return w.runner.propose(ctx, w.group, w.effect, result)
	})
	if err != nil {
		return err
	}
	w.queue.mu.Lock()
	defer w.queue.mu.Unlock()
	if t := w.queue.tasks[item.ID]; t != nil && t.state == running && t.attempt.cancel != nil {
		t.attempt.cancel()
	}
	return nil
}
