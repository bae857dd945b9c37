package redis

import (
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// A node that is partitioned applies nothing, which looks like silence. So a listener follows a probe in each group that concerns it:
// a read that never changes, and that package watch ends after three election timeouts in which the leader has not confirmed the node.

// graceTimeouts is for how many more election timeouts subscribers of channels stay. An election with a split vote takes that long. They
// miss nothing while they wait, and would miss messages while they reconnect. A cache cannot wait: it serves old answers meanwhile.
const graceTimeouts = 3

// join follows the probe of a group.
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

// leaveIfIdle leaves the groups if nothing of them concerns the client any more.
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

// checkProbes handles the probes that have ended.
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

// distrustCache runs when invalidations may not arrive. A client that caches only what it reads here can stay: it drops all keys, and
// its next read joins the group again.
func (c *connection) distrustCache(why error) {
	switch t := c.tracking(); {
	case t == nil:
	case t.isBroadcast:
		c.failListener(why)
	default:
		t.tracker.Flush()
	}
}

// rejoinLater runs when the probe of the subscriptions has ended or was refused.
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
