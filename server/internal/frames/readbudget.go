package frames

import (
	"sync/atomic"
	"time"
)

// answerRoom bounds the answers to reads that one connection has in memory: a read of a few bytes may
// have an answer of a MiB, and the client may take none. How large an answer will be is not known, so a
// read takes as much room as the answers before it suggest. Only one goroutine takes room.
//
// A read may also wait for an index or a leader. It must not hold up the other requests, which may be what it
// waits for.
type answerRoom struct {
	used     atomic.Int64
	waived   int64         // of used, by reads that wait for something else
	answered atomic.Int64  // of used, by reads whose answers wait for the client
	expected atomic.Int64  // size of the next answer
	freed    chan struct{} // holds a token when room was given back
}

const (
	budgetBytes = 1 << 20 // for the answers of one connection
	firstReads  = 16      // that fit before the size of any answer is known
)

// answerBytesMin lets a full line of reads with small answers be under way.
const answerBytesMin = budgetBytes / frameWindow

func (r *answerRoom) init() {
	r.freed = make(chan struct{}, 1)
	r.expected.Store(budgetBytes / firstReads)
}

// answerPatience is how long nothing becomes of the reads in the room before they are taken to wait for
// something else.
const answerPatience = 20 * time.Millisecond

// take waits for the room of one read. One always fits.
func (r *answerRoom) take() (room int64) {
	for {
		room = r.expected.Load()
		used := r.used.Load()
		r.waived = min(r.waived, used)
		if used == r.waived || used-r.waived+room <= budgetBytes {
			r.used.Add(room)
			return room
		}
		select {
		case <-r.freed:
		case <-time.After(answerPatience):
			if r.answered.Load() == 0 {
				r.waived = used
			}
		}
	}
}

// give gives back the room of reads whose answers are written.
func (r *answerRoom) give(room int64) {
	if room == 0 {
		return
	}
	r.answered.Add(-room)
	r.used.Add(-room)
	select {
	case r.freed <- struct{}{}:
	default:
	}
}

// learn notes the size of an answer, to a read with so much room. After a large one the next ones count as
// less only by and by.
func (r *answerRoom) learn(bytes int, room int64) {
	r.answered.Add(room)
	r.expected.Store(min(max(int64(bytes), r.expected.Load()/2, answerBytesMin), budgetBytes))
}
