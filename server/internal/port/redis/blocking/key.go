package blocking

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/watch"
	"github.com/connectraft/connect/statemachine"
)

// key tracks a key that commands are blocked on, or the entire state. Each key has one watch.
type key struct {
	query string
	tag   uint64

	watched   observation // last version reported by the watch
	attempted observation // version observed by the latest blocked attempt
	changedAt logPosition // used instead of versions for the entire state

	state         watchState
	inactiveSince time.Time // when the watch became inactive
	retryAt       time.Time // earliest time to restart the watch

	buckets btree.Map[uint64, *bucket] // by the arrival of their first waiter
	seenBy  map[uint64]int             // number of buckets per observed version
	isHeld  bool                       // one of the key's waiters is retrying

	// Buckets are retried round-robin in arrival order. Restarting the round on each change would starve later waiters.
	position uint64 // arrival number of the last waiter retried in this round
	round    uint64 // value of queue.passes when the round started, or 0
}

type watchState uint8

const (
	watchStopped  watchState = iota
	watchStarting            // waiting for the first response
	watchActive
)

// observation is the version of a key at a log position.
type observation struct {
	at      logPosition
	version uint64
}

// contradicts reports whether s is newer than earlier and has a different version.
func (o observation) contradicts(earlier observation) bool {
	return o.at > earlier.at && o.version != earlier.version
}

// isOutdated reports whether the key has changed since an attempt observed version. For the entire state, version is the attempt's
// log position.
func (k *key) isOutdated(version uint64) bool {
	switch {
	case k.query == LastChangeQuery:
		return k.changedAt > logPosition(version)
	case k.attempted.at > k.watched.at:
		return k.attempted.version != version
	}
	return k.watched.version != version
}

// nextDue returns the next cohort that has seen an outdated version of the key, or nil.
func (k *key) nextDue(pass uint64) (due *bucket) {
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
	k.buckets.Ascend(k.position+1, func(_ uint64, b *bucket) bool {
		if k.isOutdated(b.versions[k]) {
			due = b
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
func (k *key) restartIfBehind() {
	if k.state == watchActive && k.attempted.contradicts(k.watched) {
		k.state, k.inactiveSince = watchStopped, time.Now()
	}
}

func versionQuery(name string) string { return string(txn.AppendVersionsOf(nil, []string{name})) }

// key returns the key for a query, creating it if necessary.
func (q *queue) key(query string) *key {
	k := q.byQuery[query]
	if k == nil {
		q.lastTag++
		k = &key{query: query, tag: q.lastTag, inactiveSince: time.Now(), seenBy: map[uint64]int{}}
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
	q.watches.Cancel(k.tag)
	delete(q.byQuery, k.query)
	delete(q.byTag, k.tag)
}

// ensureWatch starts the key's watch if needed, and reports whether it must be called again after a delay.
func (q *queue) ensureWatch(k *key) (needsRestart bool) {
	if k.state != watchStopped {
		return false
	}
	if time.Now().Before(k.retryAt) {
		return true
	}
	k.state = watchStarting
	if err := q.watches.Watch(watch.Request{Tag: k.tag, Group: q.group, Query: []byte(k.query)}); err != nil {
		q.fail(k, err)
	}
	return k.state == watchStopped
}

func (q *queue) receive(k *key, m watch.Message) {
	q.pending[k] = true
	switch {
	case m.Err != nil:
		q.fail(k, m.Err)
	case k.query == LastChangeQuery:
		k.state, k.changedAt = watchActive, after(lastChange(m.Response.Bytes, m.Index))
	default:
		// A version is always present, because a Wait has keys only if the state is a Versioner.
		if versions, _ := txn.ParseVersions(m.Response.Bytes, 1); len(versions) == 1 {
			k.watched = observation{after(m.Index), versions[0]}
		}
		k.state = watchActive
	}
}

// Waiters fail after maxLeaderlessTimeouts election timeouts without a leader. Watches fail sooner, after watchTimeouts, because
// their responses may be stale. Waiters hold no response, so they can outlast an election with a split vote.
const (
	maxLeaderlessTimeouts = 6
	watchTimeouts         = 3
)

func (s *Scheduler) restartDelay() time.Duration { return s.electionTimeout / 10 }

// fail handles a failed or rejected watch. It schedules a restart, or fails the key's waiters.
func (q *queue) fail(k *key, err error) {
	advice := node.AdviceOf(err).Ask
	isTransient := advice == node.RetryOnAnyNode || advice == node.RetryOnLeader
	if isTransient && !errors.Is(err, statemachine.ErrWatchLimit) {
		if k.state == watchActive {
			k.inactiveSince = time.Now().Add(-watchTimeouts * q.scheduler.electionTimeout)
		}
		if time.Since(k.inactiveSince) < maxLeaderlessTimeouts*q.scheduler.electionTimeout {
			k.state, k.retryAt = watchStopped, time.Now().Add(q.scheduler.restartDelay())
			return
		}
		// Do not wrap err: no attempt is in flight, so the command was certainly not applied.
		err = fmt.Errorf("%w: %v", node.ErrNoLeader, err)
	}
	for _, b := range k.buckets.Values() {
		for _, w := range b.waiters.Values() {
			q.leaveBucket(w)
			if !w.isScheduled { // otherwise an attempt is in flight, and adds the key again if it blocks
				w.isScheduled = true
				w.ready <- err
			}
		}
	}
	q.drop(k)
	async.Signal(q.wake)
}
