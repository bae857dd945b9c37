package redis

import (
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// A partitioned node applies nothing, which clients cannot distinguish from an idle cluster. A listener therefore watches a probe
// in each group that it uses. The probe is a constant read, and its watch fails after three election timeouts without a
// confirmation from the leader.

// graceTimeouts is the number of election timeouts that subscribers stay connected after a probe fails, enough for a split vote.
// They lose no messages while waiting, but would while reconnecting. Caches get no grace period, because they would serve stale
// data.
const graceTimeouts = 3

func (l *listener) startProbe(g *node.Group) error {
	if l.probed[g.ID()] {
		return nil
	}
	err := l.watches.Watch(watch.Request{Tag: g.ID(), Group: g, Query: []byte(pubsub.ProbeQuery)})
	if err == nil {
		l.probed[g.ID()] = true
	}
	return err
}

// stopIdleProbes cancels the probes if the client has no subscriptions and tracking is off.
func (l *listener) stopIdleProbes() {
	if l.count() > 0 || l.tracking != nil {
		return
	}
	for id := range l.probed {
		l.watches.Cancel(id)
	}
	clear(l.probed)
	l.lostAt = time.Time{}
}

// checkProbes handles failed probes and restarts them when due.
func (l *listener) checkProbes() {
	for m, ok := l.watches.Next(); ok; m, ok = l.watches.Next() {
		hasSubscribers := l.count() > 0 && m.Tag == l.group.ID()
		if m.Err == nil {
			if hasSubscribers {
				l.lostAt = time.Time{}
			}
			continue
		}
		delete(l.probed, m.Tag)
		if l.invalidateCache(m.Err); hasSubscribers {
			l.retryProbe(m.Err)
		}
	}
	if l.count() > 0 && !l.hasFailed && !l.probed[l.group.ID()] && !time.Now().Before(l.retryAt) {
		if err := l.startProbe(l.group); err != nil {
			l.retryProbe(err)
		}
	}
}

// invalidateCache handles a possible loss of invalidations. A BCAST client is disconnected. Any other client flushes its cache, and
// its next read restarts the probe.
func (l *listener) invalidateCache(cause error) {
	switch t := l.tracking; {
	case t == nil:
	case t.isBroadcast:
		l.fail(cause)
	default:
		t.tracker.Flush()
	}
}

// retryProbe schedules a restart of the subscriptions' probe, or fails the listener if the error is permanent or the grace period
// has expired.
func (l *listener) retryProbe(cause error) {
	now, timeout := time.Now(), l.backend.ElectionTimeout()
	if l.lostAt.IsZero() {
		l.lostAt = now
	}
	advice := node.AdviceOf(cause).Ask
	isTransient := advice == node.RetryOnAnyNode || advice == node.RetryOnLeader
	if !isTransient || now.Sub(l.lostAt) >= graceTimeouts*timeout {
		l.fail(cause)
		return
	}
	l.retryAt = now.Add(timeout / 10)
	time.AfterFunc(timeout/10, l.mailbox.Signal)
}
