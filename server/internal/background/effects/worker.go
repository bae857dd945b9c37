package effects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/node"
)

const (
	// The backoff of an item doubles with each failure, from backoffMin to backoffMax.
	backoffMin = 100 * time.Millisecond
	backoffMax = 30 * time.Second
	// recheckDelay is the pause after a failed read or proposal, and between checks while effects are paused or held.
	recheckDelay = 100 * time.Millisecond
	// idsPerRead limits a read of the inherited backlog, which blocks commands while it runs.
	idsPerRead = 4096
	// checkPeriod is the time between two searches for invalid items, and checksPerRead limits one read of a search.
	checkPeriod   = time.Second
	checksPerRead = 64
)

// worker runs the items of one outbox for one term. It never rescans the backlog: runNew and rejectInvalid each follow a cursor,
// and runRetries looks items up by ID.
//
// Invariant: every pending item up to the cursor of runNew is either being attempted or in retries.
type worker struct {
	*outbox
	runner *Runner
	group  *node.Group
	// retries is ordered by due time, and is safe for concurrent use, except for its Len method.
	retries *btree.BTreeG[retry]
	// added wakes runNew, and failed wakes runRetries.
	added, failed chan struct{}
}

// retry is the next attempt for an item. backoff is the delay before it, without jitter.
type retry struct {
	id      int64
	due     time.Time
	backoff time.Duration
}

func newWorker(r *Runner, g *node.Group, o *outbox) *worker {
	isEarlier := func(a, b retry) bool { return cmp.Or(a.due.Compare(b.due), cmp.Compare(a.id, b.id)) < 0 }
	return &worker{outbox: o, runner: r, group: g, retries: btree.NewBTreeG(isEarlier), added: o.watch(), failed: make(chan struct{}, 1)}
}

func (w *worker) run(ctx context.Context) {
	w.runner.wg.Go(func() { w.rejectInvalid(ctx) })
	cursor := w.inherit(ctx)
	w.runner.wg.Go(func() { w.runRetries(ctx) })
	w.runNew(ctx, cursor)
}

// inherit schedules the items that earlier leaders left, and returns the last ID. They count as retries: they may have been
// failing for a long time, and must not delay new items.
func (w *worker) inherit(ctx context.Context) (last int64) {
	for ctx.Err() == nil {
		items, err := w.fetch(ctx, typed.Selection{After: last, Limit: idsPerRead, OnlyIDs: true})
		if err != nil {
			sleep(ctx, recheckDelay)
			continue
		}
		for _, item := range items {
			w.retries.Set(retry{id: item.ID})
			last = item.ID
		}
		if len(items) < idsPerRead {
			break
		}
	}
	return last
}

// runNew makes the first attempt for each item after cursor.
func (w *worker) runNew(ctx context.Context, cursor int64) {
	for ctx.Err() == nil {
		backlog := w.state().backlog
		if backlog.NewestID <= cursor {
			select {
			case <-w.added:
			case <-ctx.Done():
			}
			continue
		}
		n := w.slots.acquire(ctx, backlog.Len)
		items, ok := w.claim(ctx, typed.Selection{After: cursor, Limit: n})
		w.slots.release(n - len(items))
		for _, item := range items {
			cursor = item.ID
			w.runner.wg.Go(func() { w.attempt(ctx, item, 0) })
		}
		if !ok {
			sleep(ctx, recheckDelay)
		}
	}
}

// rejectInvalid checks each waiting item once. An invalid item prevents snapshots, so it must not wait for a slot or for the end
// of a pause.
func (w *worker) rejectInvalid(ctx context.Context) {
	var cursor int64
	for ctx.Err() == nil {
		var items []typed.Item
		if w.state().backlog.NewestID > cursor {
			items, _ = w.fetch(ctx, typed.Selection{After: cursor, Limit: checksPerRead}) // fetch reports its error
		}
		for _, item := range items {
			cursor = item.ID
			if item.Err != nil {
				_ = w.reject(ctx, item) // the item's attempt repeats this, and reports an error
			}
		}
		if len(items) < checksPerRead {
			sleep(ctx, checkPeriod)
		}
	}
}

// runRetries starts retries as they become due.
func (w *worker) runRetries(ctx context.Context) {
	for ctx.Err() == nil {
		var due <-chan time.Time
		if next, ok := w.retries.Min(); ok {
			due = time.After(time.Until(next.due))
		}
		select {
		case <-due:
			if !w.startRetries(ctx) {
				sleep(ctx, recheckDelay)
			}
		case <-w.failed:
		case <-ctx.Done():
		}
	}
}

// startRetries starts as many due retries as there are slots. It returns false if claim fails.
func (w *worker) startRetries(ctx context.Context) bool {
	reserved := w.retrySlots.acquire(ctx, cap(w.retrySlots))
	if reserved == 0 {
		return false
	}
	n := w.slots.acquire(ctx, reserved)
	var ids []int64
	due := map[int64]retry{}
	w.retries.Scan(func(r retry) bool {
		if len(ids) == n || time.Until(r.due) > 0 {
			return false
		}
		ids, due[r.id] = append(ids, r.id), r
		return true
	})
	items, ok := w.claim(ctx, typed.Selection{IDs: ids})
	w.slots.release(n - len(items))
	w.retrySlots.release(reserved - len(items))
	if !ok {
		return false
	}
	for _, r := range due { // including items that are no longer pending
		w.retries.Delete(r)
	}
	for _, item := range items {
		w.runner.wg.Go(func() {
			defer w.retrySlots.release(1)
			w.attempt(ctx, item, due[item.ID].backoff)
		})
	}
	return true
}

// claim returns the selected items, and registers an attempt for each with the gate. It returns false if no effect may start now.
func (w *worker) claim(ctx context.Context, s typed.Selection) ([]typed.Item, bool) {
	r, id := w.runner, w.group.ID()
	if r.isPaused() {
		return nil, false
	}
	items, err := w.fetch(ctx, s)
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

// fetch reads items linearizably, so it never returns an item whose result is committed, even while the log is being replayed.
func (w *worker) fetch(ctx context.Context, s typed.Selection) ([]typed.Item, error) {
	read := func(query []byte) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, w.runner.backend.Config.Limits.RequestTimeout)
		defer cancel()
		result, err := w.group.Read(ctx, query, node.Linearizable)
		return result.Answer, err
	}
	s.AllowInvalid = true
	items, err := w.Fetch(read, s)
	if err != nil {
		w.report(ctx, "read the outbox", err)
	}
	return items, err
}

// attempt runs a claimed item, and then records the result or schedules a retry. backoff is the item's previous backoff.
func (w *worker) attempt(ctx context.Context, item typed.Item, backoff time.Duration) {
	defer w.slots.release(1)
	defer w.runner.gate.leave(w.group.ID(), 1)
	w.attempts.Add(1)
	run := w.execute
	if item.Err != nil {
		run = w.reject
	}
	err := run(ctx, item)
	if err == nil || ctx.Err() != nil {
		return
	}
	w.failures.Add(1)
	w.report(ctx, item.Key, err)
	backoff = min(max(2*backoff, backoffMin), backoffMax)
	w.retries.Set(retry{id: item.ID, due: time.Now().Add(backoff - rand.N(backoff/2)), backoff: backoff})
	signal(w.failed)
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
		sleep(ctx, recheckDelay)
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

// signal wakes the receiver of a channel with capacity 1.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
