package waiting

import (
	"cmp"
	"slices"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/follow"
)

// queue has the waiters of one group. It exists while there are any, and has one goroutine.
type queue struct {
	room   *Room
	group  *node.Group
	outbox *follow.Outbox
	wake   chan struct{}

	waiters []*Waiter // in the order of arrival
	byQuery map[string]*key
	byTag   map[uint64]*key
	lastTag uint64
	passes  uint64 // counts the calls of giveTurns
}

// queueLocked returns the queue of a group, which the caller has to add a waiter to.
func (r *Room) queueLocked(g *node.Group) *queue {
	q := r.queues[g]
	if q == nil {
		q = &queue{room: r, group: g, outbox: r.hub.NewOutbox(), wake: make(chan struct{}, 1),
			byQuery: map[string]*key{}, byTag: map[uint64]*key{}}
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
	if len(q.waiters) == 0 {
		delete(q.room.queues, q.group)
		q.outbox.Close()
		return true, false
	}
	for m, ok := q.outbox.Next(); ok; m, ok = q.outbox.Next() {
		q.receive(q.byTag[m.Tag], m)
	}
	q.giveTurns()
	for _, k := range q.byTag { // before any subscription, which may need the room
		if k.usedIn != q.passes {
			q.drop(k)
		}
	}
	for _, k := range q.byTag {
		hasPaused = q.follow(k) || hasPaused
	}
	return false, hasPaused
}

// record notes a failed attempt of a command. Every waiter with an equal command would have failed too, and need not try.
func (q *queue) record(command string, a *attempt) {
	for _, v := range a.versions {
		k := q.key(versionQuery(v.Key))
		if k.tried.at < a.at {
			k.tried = sighting{a.at, v.Number}
		}
		a.keys = append(a.keys, k)
	}
	if len(a.keys) == 0 {
		a.keys = []*key{q.key(lastChangeQuery)}
	}
	for _, w := range q.waiters {
		switch {
		case w.hasTurn || w.seen.at >= a.at:
		case w.command == command:
			w.seen, w.dueSince = a, 0
		case w.seen.isRepeated():
			w.dueSince = 0
		}
	}
}

// isRepeated reports whether later attempts have found all keys of a as a did, so that its waiter has missed nothing up to then.
func (a *attempt) isRepeated() bool {
	for i, v := range a.versions {
		if tried := a.keys[i].tried; tried.at <= a.at || tried.version != v.Number {
			return false
		}
	}
	return len(a.versions) > 0
}

// giveTurns gives the turn to each waiter that is due, unless it shares a key with a waiter that has the turn, or with an earlier one
// that is due. So the attempts for one key run one at a time, in the order of arrival. The first that fails tells the key's new version,
// and the waiters after it are no longer due.
//
// A waiter that has failed, and is due again, comes after those that still wait for their turn. Otherwise a state that keeps changing
// would give all turns to the first waiters.
func (q *queue) giveTurns() {
	q.passes++
	for _, w := range q.waiters {
		if w.hasTurn {
			q.claim(w)
		}
	}
	var due []*Waiter
	for _, w := range q.waiters {
		switch isDue, err := q.examine(w.seen); {
		case w.hasTurn:
		case err != nil:
			w.hasTurn = true
			w.turn <- err
		case isDue:
			w.dueSince = cmp.Or(w.dueSince, q.passes)
			due = append(due, w)
		default:
			w.dueSince = 0
		}
	}
	slices.SortStableFunc(due, func(a, b *Waiter) int { return cmp.Compare(a.dueSince, b.dueSince) })
	for _, w := range due {
		if !slices.ContainsFunc(w.seen.keys, func(k *key) bool { return k.claimedIn == q.passes }) {
			w.hasTurn = true
			w.turn <- nil
		}
		q.claim(w)
	}
}

func (q *queue) claim(w *Waiter) {
	for _, k := range w.seen.keys {
		k.claimedIn = q.passes
	}
}

// examine marks the keys of an attempt as used. It reports whether one of them has changed since.
func (q *queue) examine(a *attempt) (isDue bool, err error) {
	for i, k := range a.keys {
		k.usedIn = q.passes
		if k.err != nil {
			err = k.err
		}
		if len(a.versions) == 0 {
			isDue = k.changedAt > a.at
			continue
		}
		seen := sighting{a.at, a.versions[i].Number}
		k.checkAgainstHub(seen)
		isDue = isDue || k.hasChangedSince(seen)
	}
	return isDue, err
}
