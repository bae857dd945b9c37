package socket

import (
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// Budget limits the bytes that all connections hold for large requests.
type Budget struct {
	free *semaphore.Weighted
	used atomic.Int64
}

// NewBudget returns a budget of limit bytes.
func NewBudget(limit int64) *Budget { return &Budget{free: semaphore.NewWeighted(limit)} }

// TryAcquire reserves n bytes, or reports false if they do not fit.
func (b *Budget) TryAcquire(n int64) bool {
	ok := b.free.TryAcquire(n)
	if ok {
		b.used.Add(n)
	}
	return ok
}

// Release returns n reserved bytes.
func (b *Budget) Release(n int64) {
	b.used.Add(-n)
	b.free.Release(n)
}

// Used returns the reserved bytes.
func (b *Budget) Used() int64 { return b.used.Load() }
