package blocking

import (
	"github.com/tidwall/btree"

	"github.com/connectraft/connect/server/internal/commands"
)

// cohort has the waiters with an equal command. When one of them fails, all would have failed, so only the first gets turns.
type cohort struct {
	command  string
	waiters  btree.Map[uint64, *Waiter] // by arrival
	seen     attempt                    // the latest failed attempt of any of them
	versions map[*key]uint64            // the keys of that attempt, with what it has seen
}

// attempt is what a failed attempt has seen.
type attempt struct {
	at       moment
	versions []commands.Version // none = the command waits for the whole state
}

func (c *cohort) first() *Waiter {
	_, w, _ := c.waiters.Min()
	return w
}

// add puts a waiter into the cohort of its command after a failed attempt.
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
		if len(k.seenBy) == 1 { // no waiter has missed a change that this one has seen
			k.endRound()
		}
	}
}

// remove ends the turn of a waiter, if it has one, and takes it out of its cohort.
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

// link enters a cohort at its keys. Call unlink before its waiters or keys change, and link afterwards.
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
