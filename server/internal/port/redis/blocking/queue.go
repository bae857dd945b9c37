package blocking

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// queue holds the waiters of one group. It and its goroutine exist only while there are waiters.
type queue struct {
	scheduler *Scheduler
	group     *node.Group
	watches   *watch.Stream
	wake      chan struct{}

	waiters int
	buckets map[string]*bucket // by command
	byQuery map[string]*key
	byTag   map[uint64]*key
	pending map[*key]bool // keys to examine in the next step
	lastTag uint64
	passes  uint64 // number of calls to scheduleRetries
}

// queueLocked returns the group's queue, creating it if necessary. The caller must add a waiter to it.
func (s *Scheduler) queueLocked(g *node.Group) *queue {
	q := s.queues[g]
	if q == nil {
		q = &queue{scheduler: s, group: g, watches: s.hub.NewStream(), wake: make(chan struct{}, 1),
			buckets: map[string]*bucket{}, byQuery: map[string]*key{}, byTag: map[uint64]*key{}, pending: map[*key]bool{}}
		s.queues[g] = q
		go q.run()
	}
	return q
}

// run processes events in batches until no waiters remain.
func (q *queue) run() {
	for {
		isEmpty, needsRestart := q.step()
		if isEmpty {
			return
		}
		var resume <-chan time.Time
		if needsRestart {
			resume = time.After(q.scheduler.restartDelay())
		}
		select {
		case <-q.wake:
		case <-q.watches.Ready():
		case <-resume:
		}
	}
}

// step consumes watch messages and schedules retries. needsRestart is true if a watch must be restarted after a delay.
func (q *queue) step() (isEmpty, needsRestart bool) {
	q.scheduler.mu.Lock()
	defer q.scheduler.mu.Unlock()
	if q.waiters == 0 {
		delete(q.scheduler.queues, q.group)
		q.watches.Close()
		return true, false
	}
	for m, ok := q.watches.Next(); ok; m, ok = q.watches.Next() {
		q.receive(q.byTag[m.Tag], m)
	}
	for k := range q.pending { // free capacity before starting new watches
		if k.buckets.Len() == 0 {
			q.drop(k)
		}
	}
	keys := slices.Collect(maps.Keys(q.pending))
	q.pending = map[*key]bool{} // a map that has been large is slow to iterate
	q.scheduleRetries(keys)
	for _, k := range keys {
		k.restartIfBehind()
		if q.ensureWatch(k) {
			q.pending[k], needsRestart = true, true
		}
	}
	return false, needsRestart
}

// scheduleRetries signals the next due waiter of each key, unless it shares a key with a waiter that is retrying or due earlier.
// Attempts on a key therefore run one at a time in arrival order. The first one that blocks reveals the key's new version, after
// which the remaining waiters are no longer due.
func (q *queue) scheduleRetries(keys []*key) {
	type candidate struct {
		*Waiter
		key *key
	}
	q.passes++
	var due []candidate
	for _, k := range keys {
		if k.isHeld {
			continue // the key becomes pending again when the retry completes
		}
		if b := k.nextDue(q.passes); b != nil {
			due = append(due, candidate{b.first(), k})
		}
	}
	slices.SortFunc(due, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.key.round, b.key.round), cmp.Compare(a.arrival, b.arrival))
	})
	claimed := map[*key]bool{}
	for _, w := range due {
		isFree := !w.isScheduled
		for k := range w.bucket.versions {
			isFree = isFree && !k.isHeld && !claimed[k]
			claimed[k] = true
		}
		if !isFree {
			q.pending[w.key] = true
			continue
		}
		for k := range w.bucket.versions {
			k.isHeld, w.held = true, append(w.held, k)
		}
		w.key.position, w.isScheduled = w.arrival, true
		w.ready <- nil
	}
}
