package node

import (
	"math/rand/v2"
	"sync"

	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// requests is a table of drive.Requests that any goroutine may use.
type requests[T any] struct {
	mu    sync.Mutex
	table *drive.Requests[T]
}

func newRequests[T any]() *requests[T] {
	return &requests[T]{table: drive.NewRequests[T](rand.Uint64())}
}

func (r *requests[T]) Add(request T) (id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.table.Add(request)
}

func (r *requests[T]) Take(id uint64, wanted func(T) bool) (T, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.table.Take(id, wanted)
}

func (r *requests[T]) TakeAll(wanted func(T) bool) []T {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.table.TakeAll(wanted)
}
