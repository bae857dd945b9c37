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

func (l *listener) join(g *node.Group) error {
	if l.joined[g.ID()] {
		return nil
	}
	err := l.outbox.Subscribe(watch.Subscription{Tag: g.ID(), Group: g, Query: []byte(pubsub.ProbeQuery)})
	if err == nil {
		l.joined[g.ID()] = true
	}
	return err
}

// stopIdleProbes cancels the probes if the client has no subscriptions and tracking is off.
func (l *listener) leaveIfIdle() {
	if l.count() > 0 || l.tracking != nil {
		return
	}
	for id := range l.joined {
		l.outbox.Cancel(id)
	}
	clear(l.joined)
	l.lostAt = time.Time{}
}

// checkProbes handles failed probes and restarts them when due.
func (c *connection) checkProbes() {
	l := c.listener
	for m, ok := l.outbox.Next(); ok; m, ok = l.outbox.Next() {
		isOfChannels := l.count() > 0 && m.Tag == l.group.ID()
		if m.Err == nil {
			if isOfChannels {
				l.lostAt = time.Time{}
			}
			continue
		}
		delete(l.joined, m.Tag)
		if c.distrustCache(m.Err); isOfChannels {
			c.rejoinLater(m.Err)
		}
	}
	if l.count() > 0 && !l.hasFailed && !l.joined[l.group.ID()] && !time.Now().Before(l.retryAt) {
		if err := l.join(l.group); err != nil {
			c.rejoinLater(err)
		}
	}
}

// invalidateCache handles a possible loss of invalidations. A BCAST client is disconnected. Any other client flushes its cache, and
// its next read restarts the probe.
func (c *connection) distrustCache(why error) {
	switch t := c.tracking(); {
	case t == nil:
	case t.isBroadcast:
		c.failListener(why)
	default:
		t.tracker.Flush()
	}
}

// retryProbe schedules a restart of the subscriptions' probe, or fails the listener if the error is permanent or the grace period
// has expired.
func (c *connection) rejoinLater(why error) {
	l, now, timeout := c.listener, time.Now(), c.backend.ElectionTimeout()
	if l.lostAt.IsZero() {
		l.lostAt = now
	}
	if ask := node.AdviceOf(why).Ask; ask != node.RetryOnAnyNode && ask != node.RetryOnLeader || now.Sub(l.lostAt) >= graceTimeouts*timeout {
		c.failListener(why)
		return
	}
	l.retryAt = now.Add(timeout / 10)
	time.AfterFunc(timeout/10, l.mailbox.Signal)
}
