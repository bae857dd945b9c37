package redis

import (
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// listener receives a connection's pub/sub messages (pubsub.go) and invalidations (tracking.go). They are sent only while no
// command is in flight, so an invalidation never overtakes the reply that it invalidates.
//
// A client that would miss a message is disconnected without an explanation, which it would mistake for a published message.
type listener struct {
	pushState // watches the probes, tagged by group ID; see probe.go
	mailbox   *pubsub.Mailbox
	probed    map[uint64]bool // groups with an active probe
	taken     []pubsub.Delivery

	group    *node.Group // the group of all subscriptions
	byName   [pubsub.Shard + 1]map[string]*pubsub.Subscription
	caughtUp *node.Group // set if this node has caught up with the group since the current input arrived
	lostAt   time.Time   // when the group's probe failed; zero once it recovers
	retryAt  time.Time   // when to restart the probe

	tracking *tracking // nil if tracking is off
}

// listen returns the connection's listener, creating it if necessary. It lasts until RESET.
func (c *connection) listen() *listener {
	if c.listener == nil {
		c.listener = &listener{pushState: c.newPushState(), mailbox: c.pubsub.NewMailbox(c.client.id), probed: map[uint64]bool{}}
		c.listener.messages = c.listener.mailbox.Wake()
	}
	return c.listener
}

func (c *connection) closeListener() {
	l := c.listener
	if l == nil {
		return
	}
	for _, subscriptions := range l.byName {
		for _, s := range subscriptions {
			s.Cancel()
		}
	}
	if t := l.tracking; t != nil {
		if t.tracker.Close(); t.redirect != 0 {
			c.pubsub.Forward(t.redirect, nil) // flush the target's cache, which will get no further invalidations
		}
	}
	l.watches.Close()
	l.mailbox.Close()
	c.listener = nil
}

func (c *connection) failListener(cause error) {
	if !c.listener.hasFailed {
		c.listener.hasFailed = true
		c.backend.Logger.Debug("subscriber disconnected", "client", c.conn.RemoteAddr(), "error", cause)
	}
}

// deliver appends pending messages before and after each batch. Messages queued before a command therefore precede its reply, and
// the invalidations that it causes are sent together with the reply.
func (c *connection) deliver() {
	l := c.listener
	if l == nil {
		return
	}
	l.caughtUp = nil
	if l.tracking != nil && l.tracking.isBroadcast { // the client may have selected another group
		if err := l.startProbe(c.client.group); err != nil {
			c.failListener(err)
		}
	}
	if !c.closing && c.appendPending() != nil {
		c.closing = true
	}
	if l.hasFailed {
		c.closing = true
		_ = c.pushUntil(c.client.connectedAt.Add(connectionAgeMin)) // the connection is closing anyway
	}
	if c.closing {
		c.closeListener()
	}
}

// pushDuringWait sends messages while a command is blocked. It returns false if the connection must be closed.
func (c *connection) pushDuringWait() bool {
	return c.push() == nil && !c.listener.hasFailed
}

// signals returns the channels that are signaled when there may be something to push. l may be nil.
func (l *listener) signals() (probe, messages <-chan struct{}) {
	if l == nil {
		return nil, nil
	}
	return l.ready(), l.messages
}

// appendPending appends the queued messages. It stops after about the initial backlog, so that the client's commands are not
// starved.
func (c *connection) appendPending() error {
	l := c.listener
	if c.isAnonymous() {
		if !l.hasFailed {
			c.backend.Auth.Deny(metrics.PortClient, c.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
		}
		c.failListener(auth.ErrNoAuth)
		return nil
	}
	c.checkProbes()
	defer func() { clear(l.taken[:cap(l.taken)]) }()
	for left := l.mailbox.Len(); ; {
		var missed error
		if l.taken, missed = l.mailbox.Take(l.taken[:0]); missed != nil {
			c.failListener(missed)
		}
		for _, d := range l.taken {
			if err := c.appendDelivery(d); err != nil {
				return err
			}
		}
		if left -= len(l.taken); left <= 0 || len(l.taken) == 0 {
			return nil
		}
	}
}

func (c *connection) appendDelivery(d pubsub.Delivery) error {
	s := d.Subscription
	switch {
	case s == nil:
		return c.appendInvalidation(d)
	case isSentinelEvent(d.Channel):
		return nil
	case s.Kind == pubsub.Pattern:
		c.out = resp.AppendBulk(resp.AppendBulk(c.appendPush(c.out, 4), "pmessage"), s.Name)
	case s.Kind == pubsub.Shard:
		c.out = c.appendPushHead(c.out, "smessage")
	default:
		c.out = c.appendPushHead(c.out, "message")
	}
	return c.pushTail(d.Channel, d.Text)
}
