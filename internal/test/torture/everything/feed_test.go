package everything

import (
	"context"

	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
	"github.com/connectraft/connect/statemachine"
)

// event is an event of the feed. Its cursor includes its time.
type event struct {
	id     string
	offset uint64
	cursor statemachine.Cursor
}

// topics holds events in the order of their arrival, by account.
type topics map[string][]event

func (t topics) add(account string, e statemachine.FeedEvent[string]) {
	t[account] = append(t[account], event{e.Data, e.Offset, e.Cursor})
}

// startConsumers consumes the topic of each account as a tenant. Each consumer is a single loop that must survive all faults.
func (r *run) startConsumers() {
	var ctx context.Context
	ctx, r.cancelConsumers = context.WithCancel(r.t.Context())
	r.history.consumed = topics{}
	for i, account := range accounts {
		c := r.openClient("eve")
		// Half of the consumers use small pages, so that they need several to catch up.
		args := statemachine.FeedArgs{Topic: account, Limit: []int{0, 3}[i%2]}
		r.load.Go(func() {
			defer c.Close()
			for e, err := range ledger.Feed.Events(ctx, c, args) {
				if err != nil {
					if ctx.Err() == nil {
						r.t.Errorf("the consumer of account %s has ended: %v", account, err)
					}
					return
				}
				r.mu.Lock()
				r.history.consumed.add(account, e)
				r.mu.Unlock()
			}
		})
	}
}

// stopConsumers waits until each consumer has reached the last offset. The writers must have stopped.
func (r *run) stopConsumers() {
	for _, account := range accounts {
		last := uint64(len(r.history.published(account)))
		r.await("the consumer of account "+account+" reaches the last event", func() bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			events := r.history.consumed[account]
			if len(events) == 0 {
				return last == 0
			}
			return events[len(events)-1].offset >= last
		})
	}
	r.cancelConsumers()
}

func (r *run) readFeed() topics {
	c := r.openClient("eve")
	defer c.Close()
	all := topics{}
	for _, account := range accounts {
		args := statemachine.FeedArgs{Topic: account}
		for more := true; more; {
			page, err := ledger.Feed.Call(r.t.Context(), c, args)
			must(r.t, err)
			for _, e := range page.Events {
				all.add(account, e)
			}
			args.After, more = page.Cursor, page.More
		}
	}
	return all
}

func checkFeeds(h *history) (v violations) {
	for _, account := range accounts {
		stored := h.final.feed[account]
		var ids []string
		for i, e := range stored {
			ids = append(ids, e.id)
			if e.offset != uint64(i+1) {
				v.add("%s has offset %d, want %d", e.id, e.offset, i+1)
			}
		}
		compare(&v, "stored topic "+account, ids, h.published(account))
		compare(&v, "consumed topic "+account, h.consumed[account], stored)
		compare(&v, "restored topic "+account, h.restored.feed[account], stored)
	}
	return v
}
