// Package deadline provides contexts with deadlines without a timer for each request.
package deadline

import (
	"context"
	"math"
	"sync/atomic"
	"time"
)

// Shared provides contexts whose timeout lies between two bounds. Requests that begin at about the same time share a
// context, because a timer costs about as much as sending a request.
type Shared struct {
	least, most time.Duration
	newest      atomic.Pointer[shared]
}

// shared is a context that requests share. It ends only at its deadline.
type shared struct {
	context.Context
	cancel context.CancelFunc
	until  time.Time     // requests that begin before this time use the context
	least  time.Duration // the shortest timeout that any of them gets
}

// After returns a Shared with timeouts from d to a sixteenth more.
func After(d time.Duration) *Shared {
	d = min(d, longest)
	return Between(d, d+d/16)
}

// longest is the largest duration to which a sixteenth can be added without overflow: 275 years.
const longest = math.MaxInt64 / 17 * 16

// Between returns a Shared with timeouts from least to most.
func Between(least, most time.Duration) *Shared { return &Shared{least: least, most: most} }

// Context returns a context for a request that begins now.
func (s *Shared) Context() context.Context {
	newest := s.newest.Load()
	if newest != nil && time.Until(newest.until) > 0 { // reads one clock, whereas time.Now reads two
		return newest
	}
	now := time.Now()
	own := &shared{until: now.Add(s.most - s.least), least: s.least}
	own.Context, own.cancel = context.WithDeadline(context.Background(), now.Add(s.most))
	if !s.newest.CompareAndSwap(newest, own) { // another request was faster
		own.cancel()
		return s.newest.Load()
	}
	return own
}

// EndsWithin reports whether ctx ends within d. For a shared context it uses the lower bound of the timeout.
func EndsWithin(ctx context.Context, d time.Duration) bool {
	if l, ok := ctx.(*lazy); ok {
		ctx = l.timeout
	}
	if s, ok := ctx.(*shared); ok {
		return s.least <= d
	}
	end, ok := ctx.Deadline()
	return ok && time.Until(end) <= d
}
