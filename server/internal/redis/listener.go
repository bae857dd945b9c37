package redis

import (
	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/announce"
	"github.com/connectraft/connect/server/internal/follow"
	"github.com/connectraft/connect/server/internal/guard"
	"github.com/connectraft/connect/server/internal/metrics"
)

// listener is the part of a connection that hears what a service of words announces: messages (pubsub.go) and invalidations
// (tracking.go). They are sent only while no command is in flight, so an invalidation never overtakes the reply that it invalidates.
//
// A client that would miss a message is disconnected. No last message says why, because it would look like a published one.
type listener struct {
	stream  // its outbox follows announce.ProbeQuery, with the id of the group as the tag
	mailbox *announce.Mailbox
	joined  map[uint64]bool // the groups in the outbox
	taken   []announce.Delivery

	group    *node.Group // of the subscriptions
	byName   [announce.Shard + 1]map[string]*announce.Subscription
	caughtUp *node.Group // this node has applied what the group had acknowledged when the present input arrived

	tracking *tracking // nil = off
}

// listen returns the listener of the connection, which it keeps until RESET.
func (c *connection) listen() *listener {
	if c.listener == nil {
		c.listener = &listener{stream: c.newStream(), mailbox: c.backend.Announced.NewMailbox(c.client.id), joined: map[uint64]bool{}}
		c.listener.mail = c.listener.mailbox.Wake()
	}
	return c.listener
}

// endListening removes the listener.
func (c *connection) endListening() {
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
			c.backend.Announced.Forward(t.redirect, nil) // the other connection outlives this one, and will hear no more
		}
	}
	l.outbox.Close()
	l.mailbox.Close()
	c.listener = nil
}

// join makes sure that the listener learns when this node loses touch with the selected group.
func (c *connection) join() error {
	l, g := c.listener, c.client.group
	if l.joined[g.ID()] {
		return nil
	}
	err := l.outbox.Subscribe(follow.Subscription{Tag: g.ID(), Group: g, Query: []byte(announce.ProbeQuery)})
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
}

// loseTouch reacts to a group whose announcements may not arrive. A client that caches only what it reads here can stay: its next read
// joins the group again.
func (c *connection) loseTouch(why error) {
	switch l := c.listener; {
	case l.count() > 0, l.tracking != nil && l.tracking.isBroadcast:
		c.failListener(why)
	case l.tracking != nil:
		l.tracking.tracker.Flush()
	}
}

func (c *connection) failListener(why error) {
	if !c.listener.hasFailed {
		c.listener.hasFailed = true
		c.backend.Logger.Debug("subscriber disconnected", "client", c.conn.RemoteAddr(), "error", why)
	}
}

// deliver runs before and after each batch. So messages that were there before a command precede its reply, and the invalidations that
// it causes leave together with the reply.
func (c *connection) deliver() {
	l := c.listener
	if l == nil {
		return
	}
	l.caughtUp = nil
	if l.tracking != nil && l.tracking.isBroadcast { // the client may have selected another group
		if err := c.join(); err != nil {
			c.failListener(err)
		}
	}
	if !c.closing && c.appendAnnounced() != nil {
		c.closing = true
	}
	if l.hasFailed {
		c.closing = true
		_ = c.pushUntil(c.client.begun.Add(connectionAgeMin)) // the connection ends in any case
	}
	if c.closing {
		c.endListening()
	}
}

// pushDuringWait sends messages while a command waits, and reports whether the connection goes on.
func (c *connection) pushDuringWait() bool {
	return c.push() == nil && !c.listener.hasFailed
}

// signals returns the channels that deliver when there may be something to push. l may be nil.
func (l *listener) signals() (probe, mail <-chan struct{}) {
	if l == nil {
		return nil, nil
	}
	return l.wake(), l.mail
}

// appendAnnounced appends the messages that wait, but not many that arrive meanwhile: the client's commands need their turn.
func (c *connection) appendAnnounced() error {
	l := c.listener
	if c.isAnonymous() {
		if !l.hasFailed {
			c.backend.Guard.Deny(metrics.PortClient, c.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
		}
		c.failListener(guard.ErrNoAuth)
		return nil
	}
	for m, ok := l.outbox.Next(); ok; m, ok = l.outbox.Next() {
		if m.Err != nil {
			delete(l.joined, m.Tag)
			c.loseTouch(m.Err)
		}
	}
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

func (c *connection) appendDelivery(d announce.Delivery) error {
	s := d.Subscription
	switch {
	case s == nil:
		c.appendInvalidation(d)
		return c.flushIfLarge()
	case s.Kind == announce.Pattern:
		c.out = resp.AppendBulk(resp.AppendBulk(c.appendPush(c.out, 4), "pmessage"), s.Name)
	case s.Kind == announce.Shard:
		c.out = c.appendPushHead(c.out, "smessage")
	default:
		c.out = c.appendPushHead(c.out, "message")
	}
	return c.pushTail(d.Channel, d.Text)
}
