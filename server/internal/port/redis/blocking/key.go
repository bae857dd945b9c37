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

// key is a key that waiters wait for, or the whole state. It is one subscriber of the hub.
type key struct {
	query string
	tag   uint64

	told      sighting // by the hub
	tried     sighting // by the latest failed attempt
	changedAt moment   // of the whole state, which has no sightings

	state   subscription
	askedAt time.Time // since when the hub has not served the key
	retryAt time.Time // of an unsubscribed key

	cohorts btree.Map[uint64, *cohort] // that wait for the key, by the arrival of their first waiters
	seenBy  map[uint64]int             // how many of them have seen each version
	isHeld  bool                       // one of its waiters has the turn

	// The due cohorts get their turns in rounds, in the order of arrival. If each change began a new round, a state that keeps changing
	// would give all turns to the first waiters.
	position uint64 // the arrival of the last waiter that had a turn in this round
	round    uint64 // the pass of the queue in which the round began; 0 = none is under way
}

type subscription uint8

const (
	unsubscribed subscription = iota
	asked                     // the first answer has not come
	served
)

// sighting is the version of a key at a moment.
type sighting struct {
	at      moment
	version uint64
}

// contradicts reports whether s has found another version after the earlier sighting.
func (s sighting) contradicts(earlier sighting) bool {
	return s.at > earlier.at && s.version != earlier.version
}

// isOutdated reports whether the key has changed since an attempt saw a version. For the whole state, that is the attempt's moment.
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

// checkAgainstHub has the key subscribed to anew if an attempt has seen a version that the hub has not told. The hub sends only answers
// that differ from its last one. So if a lock is taken and released between two runs of the read, the hub stays silent, and a command
// that has failed in between would wait for ever. The first answer of a new subscriber is linearizable, so it is newer than the attempt.
func (k *key) checkAgainstHub() {
	if k.state == served && k.tried.contradicts(k.told) {
		k.state, k.askedAt = unsubscribed, time.Now()
	}
}

func versionQuery(name string) string { return string(block.AppendVersionsOf(nil, []string{name})) }

// key returns the key that a read stands for, and adds it if it is new.
func (q *queue) key(query string) *key {
	k := q.byQuery[query]
	if k == nil {
		q.lastTag++
		k = &key{query: query, tag: q.lastTag, askedAt: time.Now(), seenBy: map[uint64]int{}}
		q.byQuery[query], q.byTag[k.tag] = k, k
	}
	return k
}

// drop forgets a key that has no cohorts.
func (q *queue) drop(k *key) {
	delete(q.pending, k)
	if q.byTag[k.tag] == nil { // it has failed, and its query may have a new key by now
		return
	}
	q.outbox.Cancel(k.tag)
	delete(q.byQuery, k.query)
	delete(q.byTag, k.tag)
}

// follow subscribes to a key that needs it, and reports whether that has to be done after a pause.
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

// receive takes a message about a key.
func (q *queue) receive(k *key, m watch.Message) {
	q.pending[k] = true
	switch {
	case m.Err != nil:
		q.fail(k, m.Err)
	case k.query == LastChangeQuery:
		k.state, k.changedAt = served, after(lastChange(m.Answer.Bytes, m.Index))
	default:
		// The answer has a version: a Wait has keys only if the state is a Versioner.
		if versions, _ := block.ParseVersions(m.Answer.Bytes, 1); len(versions) == 1 {
			k.told = sighting{after(m.Index), versions[0]}
		}
		k.state = served
	}
}

// Waiters end when their node has had no leader for patienceTimeouts election timeouts. The hub ends a subscriber after hubTimeouts
// already, because its answer may be stale. But an election with a split vote takes longer, and a waiter has no answer that could be.
const (
	patienceTimeouts = 6
	hubTimeouts      = 3
)

// pause is the time between two tries to subscribe to a key.
func (r *Room) pause() time.Duration { return r.electionTimeout / 10 }

// fail handles the end or the refusal of a key's subscriber. It tries again later, or ends the waiters of the key.
func (q *queue) fail(k *key, err error) {
	if ask := node.AdviceOf(err).Ask; (ask == node.RetryOnAnyNode || ask == node.RetryOnLeader) && !errors.Is(err, statemachine.ErrWatchLimit) {
		if k.state == served {
			k.askedAt = time.Now().Add(-hubTimeouts * q.room.electionTimeout)
		}
		if time.Since(k.askedAt) < patienceTimeouts*q.room.electionTimeout {
			k.state, k.retryAt = unsubscribed, time.Now().Add(q.room.pause())
			return
		}
		// Only the text of err: no attempt is in flight, so the outcome is not unknown.
		err = fmt.Errorf("%w: %v", node.ErrNoLeader, err)
	}
	for _, c := range k.cohorts.Values() {
		for _, w := range c.waiters.Values() {
			q.leaveCohort(w)
			if !w.hasTurn { // otherwise its attempt is under way, and if that fails the key is added again
				w.hasTurn = true
				w.turn <- err
			}
		}
	}
	q.drop(k)
	q.signal()
}
