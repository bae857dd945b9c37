package transport

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/system/async"
)

// item is the content of one queued frame.
type item struct {
	group    uint64
	messages []*raftpb.Message // of a raft frame; nil means a request
	kind     Kind
	payload  []byte
	cost     int64
}

func (i *item) encode(b *batch) {
	if i.messages != nil {
		b.raft(i.group, i.messages)
		return
	}
	b.request(i.group, i.kind, i.payload)
}

// queue holds the frames that wait to be written to one lane. It accepts items only while the lane is
// connected, because messages for an absent peer are stale by the time it returns.
//
// The limit includes the items that are being written, so it bounds memory. An empty queue accepts an item that
// exceeds the limit, because that item could never be sent otherwise.
type queue struct {
	limit int64
	wake  chan struct{} // holds a token while items may be waiting

	mu struct {
		sync.Mutex
		open  bool
		items []item
		bytes int64
		// dropped is set if an item was refused while the queue was closed.
		dropped bool
	}
}

func newQueue(limit int64) *queue {
	return &queue{limit: limit, wake: make(chan struct{}, 1)}
}

// push queues all items or none. The caller must then flush or signal.
func (q *queue) push(items ...item) error {
	cost := int64(0)
	for i := range items {
		cost += items[i].cost
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.mu.open {
		q.mu.dropped = true
		return ErrNotConnected
	}
	if q.mu.bytes > 0 && q.mu.bytes+cost > q.limit {
		return ErrQueueFull
	}
	q.mu.items = append(q.mu.items, items...)
	q.mu.bytes += cost
	return nil
}

// signal wakes the lane's goroutine.
func (q *queue) signal() { async.Signal(q.wake) }

// popAll removes and returns all items, and uses the memory of reuse for later ones. The items count against
// the limit until release.
func (q *queue) popAll(reuse []item) []item {
	q.mu.Lock()
	defer q.mu.Unlock()
	items := q.mu.items
	q.mu.items = reuse[:0]
	return items
}

// release stops counting written items against the limit.
func (q *queue) release(cost int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.bytes -= cost
}

// open makes the queue accept items, and reports whether it refused any while it was closed.
func (q *queue) open() (dropped bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	dropped = q.mu.dropped
	q.mu.open, q.mu.dropped = true, false
	return dropped
}

// close makes the queue refuse items, drops the queued ones and returns their number.
func (q *queue) close() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := len(q.mu.items)
	q.mu.open, q.mu.items, q.mu.bytes = false, nil, 0
	return n
}

func (q *queue) bytes() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.bytes
}
