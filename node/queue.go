package node

import (
	"sync"

	"github.com/connectraft/connect/internal/system/async"
)

// queue hands values from many producers to one consumer, in order. It has no bound of its own:
// each user says in its comment what bounds it. It keeps the memory of its largest burst.
type queue[T any] struct {
	mu    sync.Mutex
	items []T
	spare []T
	wake  chan struct{} // holds a token when items may be waiting
}

func newQueue[T any]() *queue[T] { return &queue[T]{wake: make(chan struct{}, 1)} }

// put appends an item and never blocks. It reports whether that is the first since the last take.
func (q *queue[T]) put(item T) (isFirst bool) {
	q.mu.Lock()
	isFirst = len(q.items) == 0
	q.items = append(q.items, item)
	q.mu.Unlock()
	async.Signal(q.wake)
	return isFirst
}

// take removes and returns all items, in order. The slice is valid until the next take.
func (q *queue[T]) take() []T {
	clear(q.spare)
	q.mu.Lock()
	defer q.mu.Unlock()
	items := q.items
	q.items, q.spare = q.spare[:0], items
	return items
}
