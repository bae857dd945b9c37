package apply

import "iter"

// keyQueue is a list of keys, oldest first. A copy remains readable while the original changes.
type keyQueue struct {
	oldest, newest *keyEntry
	count          int64
	// uncommitted is the oldest key that was added since the last on-disk commit.
	uncommitted *keyEntry
}

func (q *keyQueue) push(e *keyEntry) {
	if q.oldest == nil {
		q.oldest = e
	} else {
		q.newest.next = e
	}
	if q.uncommitted == nil {
		q.uncommitted = e
	}
	q.newest = e
	q.count++
}

// pop removes the oldest key. The queue must not be empty.
func (q *keyQueue) pop() *keyEntry {
	e := q.oldest
	if q.uncommitted == e {
		q.uncommitted = e.next
	}
	if q.newest == e {
		q.newest = nil
	}
	q.oldest = e.next
	q.count--
	return e
}

// from iterates over the keys from first on, which may be nil.
func (q *keyQueue) from(first *keyEntry) iter.Seq[*keyEntry] {
	return func(yield func(*keyEntry) bool) {
		for e := first; e != nil && yield(e); e = e.next {
			if e == q.newest { // e.next may be written concurrently
				return
			}
		}
	}
}
