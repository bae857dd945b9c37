package blocking

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// queue has the waiters of one group. It exists while there are any, and has one goroutine.
type queue struct {
	room   *Room
	group  *node.Group
	outbox *watch.Outbox
	wake   chan struct{}

	waiters int
	cohorts map[string]*cohort // by their commands
	byQuery map[string]*key
	byTag   map[uint64]*key
	pending map[*key]bool // the keys that the next step has to look at
	lastTag uint64
	passes  uint64 // counts the calls of giveTurns
}

// queueLocked returns the queue of a group, which the caller has to add a waiter to.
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

// run serves the waiters until the last one has left. Events that come during a step share the next one.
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

// step takes the messages of the hub, and gives turns. hasPaused says that a key has to be subscribed to again after a pause.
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
	for k := range q.pending { // before any subscription, which may need the capacity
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

// giveTurns gives the turn to the next due waiter of each key, unless it shares a key with a waiter that has the turn, or with an earlier
// one that is due. So the attempts for one key run one at a time, in the order of arrival. The first that fails tells the key's new
// version, and the waiters after it are no longer due.
func (q *queue) giveTurns(keys []*key) {
	type candidate struct {
		*Waiter
		key *key // that has changed
	}
	q.passes++
	var due []candidate
	for _, k := range keys {
		if k.isHeld {
			continue // it is pending again when the turn ends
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
