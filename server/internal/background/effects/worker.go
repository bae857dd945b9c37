package effects

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/node"
)

const (
	// recheckDelay is the pause after a failed read or proposal, and between checks while effects are paused or held.
	recheckDelay = 100 * time.Millisecond
	// idsPerRead limits a read of new items, which blocks commands while it runs.
	idsPerRead = 1024
	// checkPeriod is the time between two searches for invalid items, and checksPerRead limits one read of a search.
	checkPeriod   = time.Second
	checksPerRead = 64
)

// worker runs the items of one outbox for one term. It never rescans the backlog: load and rejectInvalid each follow a cursor,
// and start looks items up by ID.
//
// Invariant: every pending item up to cursor has a task in queue. A task may outlast its item; start then drops it.
type worker struct {
	*outbox
	runner *Runner
	group  *node.Group
	queue  *queue
	// cursor and lastInherited are item IDs. They belong to the goroutine of run.
	cursor, lastInherited int64
}

func newWorker(r *Runner, g *node.Group, o *outbox) *worker {
	tenantGroup := g.ID()
	if o.HasTenants {
		tenantGroup = allGroups
	}
	return &worker{outbox: o, runner: r, group: g, queue: newQueue(o.scheduler, tenantGroup)}
}

func (w *worker) run(ctx context.Context) {
	defer w.queue.close()
	defer w.outbox.worker.CompareAndSwap(w, nil)
	w.runner.wg.Go(func() { w.rejectInvalid(ctx) })
	for ctx.Err() == nil && w.group.CatchUp(ctx) != nil {
		async.Sleep(ctx, recheckDelay)
	}
	w.lastInherited = w.state().backlog.NewestID

	for ctx.Err() == nil {
		next, ok := w.step(ctx)
		if !ok {
			async.Sleep(ctx, recheckDelay)
			continue
		}
		var due <-chan time.Time
		if !next.IsZero() {
			due = time.After(time.Until(next))
		}
		select {
		case <-due:
		case <-w.queue.wake:
		case <-ctx.Done():
		}
	}
}

// step loads new items, and starts the attempts that have a slot. It returns when the next delay ends, if any. If no effect may
// start now, it suspends the queue and returns false.
func (w *worker) step(ctx context.Context) (next time.Time, ok bool) {
	isHeld := !w.runner.gate.enter(w.group.ID(), 0)
	if isHeld || w.runner.isPaused() || w.load(ctx) != nil {
		w.queue.suspend(nil)
		return next, false
	}
	granted, next := w.queue.take(time.Now())
	if len(granted) > 0 && !w.start(ctx, granted) {
		w.queue.suspend(granted)
		return next, false
	}
	return next, true
}

// load adds the next items after the cursor to the queue. A local read suffices, because start reads each item again.
func (w *worker) load(ctx context.Context) error {
	limit := min(w.queue.capacity(!w.IsOrdered && !w.HasTenants), idsPerRead)
	if limit == 0 || w.state().backlog.NewestID <= w.cursor {
		return nil
	}
	items, err := w.fetch(ctx, node.AtLeast(0), typed.Selection{After: w.cursor, Limit: limit, OnlyIDs: true})
	if len(items) > 0 {
		w.queue.add(items, w.lastInherited)
		w.cursor = items[len(items)-1].ID
		async.Signal(w.queue.wake) // there may be more
	}
	return err
}

// start starts the attempts whose items are still pending, and finishes the others. It does nothing and returns false if claim fails.
func (w *worker) start(ctx context.Context, granted []*attempt) bool {
	ids := make([]int64, len(granted))
	for i, a := range granted {
		ids[i] = a.task.id
	}
	items, ok := w.claim(ctx, typed.Selection{IDs: ids})
	if !ok {
		return false
	}
	for _, a := range granted { // items has the same order
		if len(items) == 0 || items[0].ID != a.task.id {
			w.queue.finish(a, nil)
			continue
		}
		item := items[0]
		items = items[1:]
		w.runner.wg.Go(func() { w.runAttempt(ctx, a, item) })
	}
	return true
}

// rejectInvalid checks each waiting item once. An invalid item prevents snapshots, so it must not wait for a slot or for the end
// of a pause.
func (w *worker) rejectInvalid(ctx context.Context) {
	var cursor int64
	for ctx.Err() == nil {
		var items []typed.Item
		if w.state().backlog.NewestID > cursor {
			items, _ = w.fetch(ctx, node.Linearizable, typed.Selection{After: cursor, Limit: checksPerRead}) // fetch reports its error
		}
		for _, item := range items {
			cursor = item.ID
			if item.Err != nil {
				_ = w.reject(ctx, item) // the item's attempt repeats this, and reports an error
			}
		}
		if len(items) < checksPerRead {
			async.Sleep(ctx, checkPeriod)
		}
	}
}

// claim returns the selected items, and registers an attempt for each with the gate. It returns false if no effect may start now.
func (w *worker) claim(ctx context.Context, s typed.Selection) ([]typed.Item, bool) {
	r, id := w.runner, w.group.ID()
	// A linearizable read never returns an item whose result is committed, even while the log is being replayed.
	items, err := w.fetch(ctx, node.Linearizable, s)
	if err != nil || !r.gate.enter(id, len(items)) {
		return nil, false
	}
	// Followers serve linearizable reads too, and a transfer may release the gate before ctx is canceled.
	if ctx.Err() != nil || r.leadershipOf(id).group != w.group {
		r.gate.leave(id, len(items))
		return nil, false
	}
	return items, true
}

// fetch reads items, and reports any error.
func (w *worker) fetch(ctx context.Context, level node.ReadLevel, s typed.Selection) ([]typed.Item, error) {
	read := func(query []byte) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, w.runner.backend.Config.Limits.RequestTimeout)
		defer cancel()
		result, err := w.group.Read(ctx, query, level)
		return result.Answer, err
	}
	s.AllowInvalid = true
	items, err := w.Fetch(read, s)
	if err != nil {
		w.report(ctx, "read the outbox", err)
	}
	return items, err
}

// record proposes a result until it is applied or the term ends. Duplicates are ignored, so an unknown outcome is safe to retry.
// A deposed leader still proposes once, which may spare the next leader an attempt.
func (w *worker) record(ctx context.Context, item typed.Item, result []byte) error {
	for {
		err := w.runner.propose(w.runner.ctx, w.group, w.effect, result)
		if err == nil {
			return nil
		}
		err = fmt.Errorf("record the result: %w", err)
		if ctx.Err() != nil || errors.Is(err, node.ErrTooLarge) { // only another attempt can produce a smaller result
			return err
		}
		w.report(ctx, item.Key, err)
		async.Sleep(ctx, recheckDelay)
	}
}

// report shows an error in the status and in the log, unless the term has ended. subject is an item's key or an operation.
func (w *worker) report(ctx context.Context, subject string, err error) {
	if ctx.Err() != nil {
		return
	}
	if shouldLog := w.setError(subject, err); shouldLog {
		w.runner.backend.Logger.Warn("effect failed; retrying", "group", w.group.ID(), "effect", w.declaration.Name,
			"error", fmt.Errorf("%s: %w", subject, err))
	}
}
