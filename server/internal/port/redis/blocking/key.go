package blocking

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/internal/typed/block"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/watch"
	"github.com/connectraft/connect/statemachine"
)

// key tracks a key that commands are blocked on, or the entire state. Each key has one watch.
type key struct {
	query string
	tag   uint64

	told      sighting // last version reported by the watch
	tried     sighting // version observed by the latest blocked attempt
	changedAt moment   // used instead of versions for the entire state

	state   subscription
	askedAt time.Time // when the watch became inactive
	retryAt time.Time // earliest time to restart the watch

	cohorts btree.Map[uint64, *cohort] // by the arrival of their first waiter
	seenBy  map[uint64]int             // number of buckets per observed version
	isHeld  bool                       // one of the key's waiters is retrying

	// Buckets are retried round-robin in arrival order. Restarting the round on each change would starve later waiters.
	position uint64 // arrival number of the last waiter retried in this round
	round    uint64 // value of queue.passes when the round started, or 0
}

type subscription uint8

const (
	unsubscribed subscription = iota
	asked                     // waiting for the first response
	served
)

// observation is the version of a key at a log position.
type sighting struct {
	at      moment
	version uint64
}

// contradicts reports whether s is newer than earlier and has a different version.
func (s sighting) contradicts(earlier sighting) bool {
	return s.at > earlier.at && s.version != earlier.version
}

// isOutdated reports whether the key has changed since an attempt observed version. For the entire state, version is the attempt's
// log position.
func (k *key) isOutdated(version uint64) bool {
	switch {
	case k.query == LastChangeQuery:
		return k.changedAt > moment(version)
	case k.tried.at > k.told.at:
		return k.tried.version != version
	}
	return k.told.version != version
}

// nextDue returns the next cohort that has seen an outdated version of the key, or nil.
func (k *key) nextDue(pass uint64) (due *cohort) {
	isAnyDue := false
	for version := range k.seenBy { // usually all have seen the same one, which saves scanning the cohorts
		if isAnyDue = k.isOutdated(version); isAnyDue {
			break
		}
	}
	if !isAnyDue {
		k.endRound()
		return nil
	}
	k.round = cmp.Or(k.round, pass)
	k.cohorts.Ascend(k.position+1, func(_ uint64, c *cohort) bool {
		if k.isOutdated(c.versions[k]) {
			due = c
		}
		return due == nil
	})
	if due == nil {
		k.endRound()
		return k.nextDue(pass)
	}
	return due
}

func (k *key) endRound() { k.position, k.round = 0, 0 }

// restartIfBehind restarts the watch if an attempt observed a version that the watch has not reported. A watch reports only changed
// responses. If a lock is acquired and released between two executions of the read, nothing is reported, and a command that blocked
// in between would wait forever. A new watch's first response is linearizable, so it is newer than the attempt.
func (k *key) checkAgainstHub() {
	if k.state == served && k.tried.contradicts(k.told) {
		k.state, k.askedAt = unsubscribed, time.Now()
	}
}

func versionQuery(name string) string { return string(block.AppendVersionsOf(nil, []string{name})) }

// key returns the key for a query, creating it if necessary.
func (q *queue) key(query string) *key {
	k := q.byQuery[query]
	if k == nil {
		q.lastTag++
		k = &key{query: query, tag: q.lastTag, askedAt: time.Now(), seenBy: map[uint64]int{}}
		q.byQuery[query], q.byTag[k.tag] = k, k
	}
	return k
}

// drop removes a key that has no buckets.
func (q *queue) drop(k *key) {
	delete(q.pending, k)
	if q.byTag[k.tag] == nil { // already dropped by fail; the query may now belong to a new key
		return
	}
	q.outbox.Cancel(k.tag)
	delete(q.byQuery, k.query)
	delete(q.byTag, k.tag)
}

// ensureWatch starts the key's watch if needed, and reports whether it must be called again after a delay.
func (q *queue) follow(k *key) (hasPaused bool) {
	if k.state != unsubscribed {
		return false
	}
	if time.Now().Before(k.retryAt) {
		return true
	}
	k.state = asked
	if err := q.outbox.Subscribe(watch.Subscription{Tag: k.tag, Group: q.group, Query: []byte(k.query)}); err != nil {
		q.fail(k, err)
	}
	return k.state == unsubscribed
}

func (q *queue) receive(k *key, m watch.Message) {
	q.pending[k] = true
	switch {
	case m.Err != nil:
		q.fail(k, m.Err)
	case k.query == LastChangeQuery:
		k.state, k.changedAt = served, after(lastChange(m.Answer.Bytes, m.Index))
	default:
		// A version is always present, because a Wait has keys only if the state is a Versioner.
		if versions, _ := block.ParseVersions(m.Answer.Bytes, 1); len(versions) == 1 {
			k.told = sighting{after(m.Index), versions[0]}
		}
		k.state = served
	}
}

// Waiters fail after maxLeaderlessTimeouts election timeouts without a leader. Watches fail sooner, after watchTimeouts, because
// their responses may be stale. Waiters hold no response, so they can outlast an election with a split vote.
const (
	patienceTimeouts = 6
	hubTimeouts      = 3
)

func (r *Room) pause() time.Duration { return r.electionTimeout / 10 }

// fail handles a failed or rejected watch. It schedules a restart, or fails the key's waiters.
func (q *queue) fail(k *key, err error) {
	if ask := node.AdviceOf(err).Ask; (ask == node.RetryOnAnyNode || ask == node.RetryOnLeader) && !errors.Is(err, statemachine.ErrWatchLimit) {
		if k.state == served {
			k.askedAt = time.Now().Add(-hubTimeouts * q.room.electionTimeout)
		}
		if time.Since(k.askedAt) < patienceTimeouts*q.room.electionTimeout {
			k.state, k.retryAt = unsubscribed, time.Now().Add(q.room.pause())
			return
		}
		// Do not wrap err: no attempt is in flight, so the command was certainly not applied.
		err = fmt.Errorf("%w: %v", node.ErrNoLeader, err)
	}
	for _, c := range k.cohorts.Values() {
		for _, w := range c.waiters.Values() {
			q.leaveCohort(w)
			if !w.hasTurn { // otherwise an attempt is in flight, and adds the key again if it blocks
				w.hasTurn = true
				w.turn <- err
			}
		}
	}
	q.drop(k)
	q.signal()
}
