package binaryapi

import (
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// readBudget bounds the memory for the answers to the reads of one connection: a read of a few bytes may have an answer
// of a MiB, and the client may not read it. The size of an answer is not known in advance, so a read reserves as much
// as the previous answers suggest. Only one goroutine reserves.
//
// A read may block on an index or a leader. Its reservation is then waived, because the read may be waiting for a
// request that comes after it.
type readBudget struct {
	used     atomic.Int64
	waived   int64         // part of used: reads that are blocked
	answered atomic.Int64  // part of used: answers that wait for the client
	expected atomic.Int64  // size of the next answer
	freed    chan struct{} // holds a token after a release
}

const (
	budgetBytes = 1 << 20 // for the answers of one connection
	firstReads  = 16      // that fit before the size of any answer is known
)

// answerBytesMin is the least that a read reserves. A full queue of such reads fits the budget.
const answerBytesMin = budgetBytes / queueLength

func (r *readBudget) init() {
	r.freed = make(chan struct{}, 1)
	r.expected.Store(budgetBytes / firstReads)
}

// blockedAfter is how long reserve waits without progress before it treats the reads in flight as blocked.
const blockedAfter = 20 * time.Millisecond

// reserve waits until the budget allows one more read, and returns its share. A single read always fits.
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

// release returns the share of reads whose answers are written.
func (r *readBudget) release(size int64) {
	if size == 0 {
		return
	}
	r.answered.Add(-size)
	r.used.Add(-size)
	async.Signal(r.freed)
}

// recordAnswer records the size of the answer to a read that has reserved size. After a large answer the estimate falls
// by half with each smaller one.
func (r *readBudget) recordAnswer(bytes int, size int64) {
	r.answered.Add(size)
	r.expected.Store(min(max(int64(bytes), r.expected.Load()/2, answerBytesMin), budgetBytes))
}
