package blocking

import (
	"github.com/tidwall/btree"

	"github.com/connectraft/connect/server/internal/commands"
)

// bucket groups waiters with identical commands. If one blocks, all would, so only the first is retried.
type cohort struct {
	command  string
	waiters  btree.Map[uint64, *Waiter] // by arrival
	seen     attempt                    // latest blocked attempt of any waiter
	versions map[*key]uint64            // key versions observed by that attempt
}

// attempt records the state observed by a blocked attempt.
type attempt struct {
	at       moment
	versions []commands.Version // if empty, the command waits for any change
}

func (c *cohort) first() *Waiter {
	_, w, _ := c.waiters.Min()
	return w
}

// add puts a blocked waiter into the bucket for its command.
func (q *queue) add(w *Waiter, seen attempt) {
	c := q.cohorts[w.command]
	if c == nil {
		c = &cohort{command: w.command}
		q.cohorts[c.command] = c
	}
	q.unlink(c)
	if seen.at > c.seen.at {
		c.seen = seen
	}
	c.waiters.Set(w.arrival, w)
	w.cohort = c
	c.versions = map[*key]uint64{}
	for _, v := range c.seen.versions {
		k := q.key(versionQuery(v.Key))
		if k.tried.at < c.seen.at {
			k.tried = sighting{c.seen.at, v.Number}
		}
		c.versions[k] = v.Number
	}
	if len(c.versions) == 0 {
		c.versions[q.key(LastChangeQuery)] = uint64(c.seen.at)
	}
	q.link(c)
	for k := range c.versions {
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
	w.hasTurn, w.held = false, nil
	q.leaveCohort(w)
}

func (q *queue) leaveCohort(w *Waiter) {
	c := w.cohort
	if c == nil {
		return
	}
	q.unlink(c)
	c.waiters.Delete(w.arrival)
	w.cohort = nil
	if c.waiters.Len() == 0 {
		delete(q.cohorts, c.command)
		return
	}
	q.link(c)
}

// link registers a bucket with its keys. Call unlink before modifying its waiters or keys, and link afterwards.
func (q *queue) link(c *cohort) {
	for k, version := range c.versions {
		k.cohorts.Set(c.first().arrival, c)
		k.seenBy[version]++
		q.pending[k] = true
	}
}

func (q *queue) unlink(c *cohort) {
	for k, version := range c.versions {
		k.cohorts.Delete(c.first().arrival)
		k.seenBy[version]--
		if k.seenBy[version] == 0 {
			delete(k.seenBy, version)
		}
		q.pending[k] = true
	}
}
