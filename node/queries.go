package node

import (
	"sync"

	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// queriesAtOnce bounds the reads of a group that run beside each other on a state on disk. Most of them are short, so this is how
// many long ones there may be before others wait.
const queriesAtOnce = 64

// queries runs reads beside the apply stage, in the order in which they come.
type queries struct {
	pool *pool
	work func() // run
	mu   struct {
		sync.Mutex
		waiting []func()
		runners int
	}
	ended sync.WaitGroup // runners
}

func newQueries(p *pool) *queries {
	q := &queries{pool: p}
	q.work = q.run
	return q
}

// do runs a read soon. One runner does nearly all that are short; one that is stuck in a long read does not hold up the others,
// because each read has a runner called unless there are enough.
func (q *queries) do(read func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.waiting = append(q.mu.waiting, read)
	if q.mu.runners < queriesAtOnce {
		q.mu.runners++
		q.ended.Add(1)
		q.pool.do(q.work)
	}
}

func (q *queries) run() {
	for {
		q.mu.Lock()
		if len(q.mu.waiting) == 0 {
			q.mu.runners--
			q.mu.Unlock()
			q.ended.Done()
			return
		}
		read := q.mu.waiting[0]
		q.mu.waiting[0] = nil
		if q.mu.waiting = q.mu.waiting[1:]; len(q.mu.waiting) == 0 {
			q.mu.waiting = nil
		}
		q.mu.Unlock()
		drive.OnUnwind(read, func() { q.pool.do(q.work) }) // after runtime.Goexit, the runner continues on another goroutine
	}
}

// wait returns when all reads have ended. None comes any more.
func (q *queries) wait() { q.ended.Wait() }
