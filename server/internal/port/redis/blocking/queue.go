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
	room   *Room
	group  *node.Group
	outbox *watch.Outbox
	wake   chan struct{}

	waiters int
	cohorts map[string]*cohort // by command
	byQuery map[string]*key
	byTag   map[uint64]*key
	pending map[*key]bool // keys to examine in the next step
	lastTag uint64
	passes  uint64 // number of calls to scheduleRetries
}

// queueLocked returns the group's queue, creating it if necessary. The caller must add a waiter to it.
func (r *Room) queueLocked(g *node.Group) *queue {
	q := r.queues[g]
	if q == nil {
		q = &queue{room: r, group: g, outbox: r.hub.NewOutbox(), wake: make(chan struct{}, 1),
			cohorts: map[string]*cohort{}, byQuery: map[string]*key{}, byTag: map[uint64]*key{}, pending: map[*key]bool{}}
		r.queues[g] = q
		go q.run()
	}
	return q
}

func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// run processes events in batches until no waiters remain.
func (q *queue) run() {
	for {
		isEmpty, hasPaused := q.step()
		if isEmpty {
			return
		}
		var resume <-chan time.Time
		if hasPaused {
			resume = time.After(q.room.pause())
		}
		select {
		case <-q.wake:
		case <-q.outbox.Wake():
		case <-resume:
		}
	}
}

// step consumes watch messages and schedules retries. needsRestart is true if a watch must be restarted after a delay.
func (q *queue) step() (isEmpty, hasPaused bool) {
	q.room.mu.Lock()
	defer q.room.mu.Unlock()
	if q.waiters == 0 {
		delete(q.room.queues, q.group)
		q.outbox.Close()
		return true, false
	}
	for m, ok := q.outbox.Next(); ok; m, ok = q.outbox.Next() {
		q.receive(q.byTag[m.Tag], m)
	}
	for k := range q.pending { // free capacity before starting new watches
		if k.cohorts.Len() == 0 {
			q.drop(k)
		}
	}
	keys := slices.Collect(maps.Keys(q.pending))
	q.pending = map[*key]bool{} // a map that has been large is slow to iterate
	q.giveTurns(keys)
	for _, k := range keys {
		k.checkAgainstHub()
		if q.follow(k) {
			q.pending[k], hasPaused = true, true
		}
	}
	return false, hasPaused
}

// scheduleRetries signals the next due waiter of each key, unless it shares a key with a waiter that is retrying or due earlier.
// Attempts on a key therefore run one at a time in arrival order. The first one that blocks reveals the key's new version, after
// which the remaining waiters are no longer due.
func (q *queue) giveTurns(keys []*key) {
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
		if c := k.nextDue(q.passes); c != nil {
			due = append(due, candidate{c.first(), k})
		}
	}
	slices.SortFunc(due, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.key.round, b.key.round), cmp.Compare(a.arrival, b.arrival))
	})
	claimed := map[*key]bool{}
	for _, w := range due {
		isFree := !w.hasTurn
		for k := range w.cohort.versions {
			isFree = isFree && !k.isHeld && !claimed[k]
			claimed[k] = true
		}
		if !isFree {
			q.pending[w.key] = true
			continue
		}
		for k := range w.cohort.versions {
			k.isHeld, w.held = true, append(w.held, k)
		}
		w.key.position, w.hasTurn = w.arrival, true
		w.turn <- nil
	}
}
