// Package deadline gives requests contexts that end by themselves, without a timer for each.
package deadline

import (
	"context"
	"math"
	"sync/atomic"
	"time"
)

// Shared gives contexts that end after a time between two bounds. Requests that begin at about the same time share one: a
// timer for each would cost as much as to send the request.
type Shared struct {
	least, most time.Duration
	newest      atomic.Pointer[shared]
}

// shared is a context that requests share. Nobody cancels it.
type shared struct {
	context.Context
	cancel context.CancelFunc
	until  time.Time     // it is for requests that begin before
	least  time.Duration // that they have
}

// After gives requests a time, or up to a sixteenth more.
func After(d time.Duration) *Shared {
	d = min(d, longest)
	return Between(d, d+d/16)
}

// longest is the most that a sixteenth can be added to: 275 years.
const longest = math.MaxInt64 / 17 * 16

// Between gives requests a time between two.
func Between(least, most time.Duration) *Shared { return &Shared{least: least, most: most} }

// Context returns a context for a request that begins now.
func (s *Shared) Context() context.Context {
	now, newest := time.Now(), s.newest.Load()
	if newest != nil && now.Before(newest.until) {
		return newest
	}
	own := &shared{until: now.Add(s.most - s.least), least: s.least}
	own.Context, own.cancel = context.WithDeadline(context.Background(), now.Add(s.most))
	if !s.newest.CompareAndSwap(newest, own) { // another request was faster
		own.cancel()
		return s.newest.Load()
	}
	return own
}

// EndsWithin reports whether a context ends within a time, or is a shared one for requests that have no more.
func EndsWithin(ctx context.Context, d time.Duration) bool {
	if s, ok := ctx.(*shared); ok {
		return s.least <= d
	}
	end, ok := ctx.Deadline()
	return ok && time.Until(end) <= d
}
