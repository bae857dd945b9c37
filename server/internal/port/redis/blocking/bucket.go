package blocking

import (
	"github.com/tidwall/btree"

	"github.com/connectraft/connect/server/internal/commands"
)

// bucket groups waiters with identical commands. If one blocks, all would, so only the first is retried.
type bucket struct {
	command  string
	waiters  btree.Map[uint64, *Waiter] // by arrival
	seen     attempt                    // latest blocked attempt of any waiter
	versions map[*key]uint64            // key versions observed by that attempt
}

// attempt records the state observed by a blocked attempt.
type attempt struct {
	at       logPosition
	versions []commands.Version // if empty, the command waits for any change
}

func (b *bucket) first() *Waiter {
	_, w, _ := b.waiters.Min()
	return w
}

// add puts a blocked waiter into the bucket for its command.
func (q *queue) add(w *Waiter, seen attempt) {
	b := q.buckets[w.command]
	if b == nil {
		b = &bucket{command: w.command}
		q.buckets[b.command] = b
	}
	q.unlink(b)
	if seen.at > b.seen.at {
		b.seen = seen
	}
	b.waiters.Set(w.arrival, w)
	w.bucket = b
	b.versions = map[*key]uint64{}
	for _, v := range b.seen.versions {
		k := q.key(versionQuery(v.Key))
		if k.attempted.at < b.seen.at {
			k.attempted = observation{b.seen.at, v.Number}
		}
		b.versions[k] = v.Number
	}
	if len(b.versions) == 0 {
		b.versions[q.key(LastChangeQuery)] = uint64(b.seen.at)
	}
	q.link(b)
	for k := range b.versions {
		if len(k.seenBy) == 1 { // all waiters have observed the same version
			k.endRound()
		}
	}
}

// remove releases a waiter's keys and removes it from its bucket.
func (q *queue) remove(w *Waiter) {
	for _, k := range w.held {
		k.isHeld, q.pending[k] = false, true
	}
	w.isScheduled, w.held = false, nil
	q.leaveBucket(w)
}

func (q *queue) leaveBucket(w *Waiter) {
	b := w.bucket
	if b == nil {
		return
	}
	q.unlink(b)
	b.waiters.Delete(w.arrival)
	w.bucket = nil
	if b.waiters.Len() == 0 {
		delete(q.buckets, b.command)
		return
	}
	q.link(b)
}

// link registers a bucket with its keys. Call unlink before modifying its waiters or keys, and link afterwards.
func (q *queue) link(b *bucket) {
	for k, version := range b.versions {
		k.buckets.Set(b.first().arrival, b)
		k.seenBy[version]++
		q.pending[k] = true
	}
}

func (q *queue) unlink(b *bucket) {
	for k, version := range b.versions {
		k.buckets.Delete(b.first().arrival)
		k.seenBy[version]--
		if k.seenBy[version] == 0 {
			delete(k.seenBy, version)
		}
		q.pending[k] = true
	}
}
