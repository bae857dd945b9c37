package frames

import (
	"sync/atomic"
	"time"
)

// readBudget bounds the answers to reads that one connection has in memory: a read of a few bytes may
// have an answer of a MiB, and the client may take none. How large an answer will be is not known, so a
// read takes as much room as the answers before it suggest. Only one goroutine takes room.
//
// A read may also wait for an index or a leader. It must not hold up the other requests, which may be what it
// waits for.
type readBudget struct {
	used     atomic.Int64
	waived   int64         // of used, by reads that wait for something else
	answered atomic.Int64  // of used, by reads whose answers wait for the client
	expected atomic.Int64  // size of the next answer
	freed    chan struct{} // holds a token when size was given back
}

const (
	budgetBytes = 1 << 20 // for the answers of one connection
	firstReads  = 16      // that fit before the size of any answer is known
)

// answerBytesMin lets a full line of reads with small answers be under way.
const answerBytesMin = budgetBytes / queueLength

func (r *readBudget) init() {
	r.freed = make(chan struct{}, 1)
	r.expected.Store(budgetBytes / firstReads)
}

// blockedAfter is how long nothing becomes of the reads in the room before they are taken to wait for
// something else.
const blockedAfter = 20 * time.Millisecond

// reserve waits for the room of one read. One always fits.
func (r *readBudget) reserve() (size int64) {
	for {
		size = r.expected.Load()
		used := r.used.Load()
		r.waived = min(r.waived, used)
		if used == r.waived || used-r.waived+size <= budgetBytes {
			r.used.Add(size)
			return size
		}
		select {
		case <-r.freed:
		case <-time.After(blockedAfter):
			if r.answered.Load() == 0 {
				r.waived = used
			}
		}
	}
}

// release gives back the room of reads whose answers are written.
func (r *readBudget) release(size int64) {
	if size == 0 {
		return
	}
	r.answered.Add(-size)
	r.used.Add(-size)
	select {
	case r.freed <- struct{}{}:
	default:
	}
}

// recordAnswer notes the size of an answer, to a read with so much room. After a large one the next ones count as
// less only by and by.
func (r *readBudget) recordAnswer(bytes int, size int64) {
	r.answered.Add(size)
	r.expected.Store(min(max(int64(bytes), r.expected.Load()/2, answerBytesMin), budgetBytes))
}
