// Package inflight bounds the memory of responses, from the moment the state machine returns them until they are written to a client
// or queued for a peer.
//
// A command of a few bytes may have a response of megabytes, and its size is known only afterwards. The apply stage must not wait
// for clients, so it drops a response that does not fit. A read is then repeated when there is room; a write cannot be repeated.
package inflight

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// SmallBytes is the size up to which a response is not counted. The limits on the number of commands bound such responses.
const SmallBytes = 1 << 10

// pollPeriod is how often the first caller of Reserve checks for room.
const pollPeriod = time.Millisecond

// Responses has the budgets of a node. Reads have their own, so that they never cause the response to a write to be dropped.
type Responses struct{ reads, forwarded, writes Budget }

// New returns budgets of limit bytes for reads, and twice that for writes.
func New(limit int64) *Responses {
	return &Responses{
		reads:     Budget{limit: limit, isRepeatable: true, turn: make(chan struct{}, 1)},
		forwarded: Budget{limit: limit},
		writes:    Budget{limit: 2 * limit, turn: make(chan struct{}, 1)},
	}
}

// Of returns the budget of reads or that of writes.
func (r *Responses) Of(isRead bool) *Budget {
	if isRead {
		return &r.reads
	}
	return &r.writes
}

// Forwarded returns the budget of the shard reads that other nodes have forwarded. It is separate, because a node holds read budget
// while it waits for such a read, so two nodes could otherwise wait for each other. It does not support Reserve.
func (r *Responses) Forwarded() *Budget { return &r.forwarded }

// Used returns the bytes that all budgets hold.
func (r *Responses) Used() int64 {
	return r.reads.used.Load() + r.forwarded.used.Load() + r.writes.used.Load()
}

// Budget counts bytes of responses. It has room while it is below its limit, so a response of any size fits eventually. Only Reserve
// blocks or uses a clock.
type Budget struct {
	limit        int64
	isRepeatable bool // a dropped response can be produced again
	used         atomic.Int64
	turn         chan struct{} // holds a token while a caller of Reserve polls; the others queue for it
}

// TryAdd counts a response if there is room. A response that its caller is not waiting for yet, as in a pipeline, may use only half
// of the budget. So one client that reads slowly cannot take all of it, and a caller never waits for its own later responses.
func (b *Budget) TryAdd(bytes int, isAwaited bool) bool {
	used, limit := b.used.Load(), b.limit
	if !isAwaited {
		// The caller may have to repeat an earlier read before it takes this response, so this one must not fill the budget.
		if b.isRepeatable && used+int64(bytes) >= limit {
			return false
		}
		limit /= 2
	}
	if used >= limit {
		return false
	}
	b.Add(bytes)
	return true
}

// Add counts bytes that are in memory already, whether or not there is room.
func (b *Budget) Add(bytes int) { b.used.Add(int64(bytes)) }

// Release returns bytes that were counted.
func (b *Budget) Release(bytes int) { b.used.Add(-int64(bytes)) }

// Limit returns the size of the budget in bytes.
func (b *Budget) Limit() int64 { return b.limit }

type noWaitKey struct{}

// WithoutWaiting returns a context in which Reserve fails immediately. A caller that holds budget must not wait for more.
func WithoutWaiting(ctx context.Context) context.Context {
	return context.WithValue(ctx, noWaitKey{}, true)
}

// Reserve waits until there is room, in the order of arrival, and counts bytes. It fails with the cause of ctx.
func (b *Budget) Reserve(ctx context.Context, bytes int) error {
	if ctx.Value(noWaitKey{}) != nil {
		return errors.New("inflight: the caller cannot wait for response memory")
	}
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for !b.TryAdd(bytes, true) {
		select {
		case <-time.After(pollPeriod):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
