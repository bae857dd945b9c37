package redis

import (
	"cmp"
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

// listen opens the listener if necessary. It stays open until RESET.
func (l *listener) listen() {
	if !l.isOpen() {
		l.open()
		l.mailbox, l.probed = l.pubsub.NewMailbox(l.client.id), map[uint64]bool{}
		l.messages = l.mailbox.Wake()
	}
}

func (l *listener) close() {
	if !l.isOpen() {
		return
	}
	for _, subscriptions := range l.byName {
		for _, s := range subscriptions {
			s.Cancel()
		}
	}
	if t := l.tracking; t != nil {
		if t.tracker.Close(); t.redirect != 0 {
			l.pubsub.Forward(t.redirect, nil) // flush the target's cache, which will get no further invalidations
		}
	}
	l.watches.Close()
	l.mailbox.Close()
	*l = listener{pushState: pushState{link: l.link}}
}

func (l *listener) fail(cause error) {
	if !l.hasFailed {
		l.hasFailed = true
		l.backend.Logger.Debug("subscriber disconnected", "client", l.conn.RemoteAddr(), "error", cause)
	}
}

// deliver appends pending messages before and after each batch. Messages queued before a command therefore precede its reply, and
// the invalidations that it causes are sent together with the reply.
func (l *listener) deliver() {
	if !l.isOpen() {
		return
	}
	l.caughtUp = nil
	if l.tracking != nil && l.tracking.isBroadcast { // the client may have selected another group
		if err := l.startProbe(l.client.group); err != nil {
			l.fail(err)
		}
	}
	if !l.closing && l.appendPending() != nil {
		l.closing = true
	}
	if l.hasFailed {
		l.closing = true
		_ = l.pushUntilMinAge(l.push) // the connection is closing anyway
	}
	if l.closing {
		l.close()
	}
}

// push sends the pending messages.
func (l *listener) push() error { return cmp.Or(l.appendPending(), l.flush()) }

// appendPending appends the queued messages. It stops after about the initial backlog, so that the client's commands are not
// starved.
func (l *listener) appendPending() error {
	if l.isAnonymous() {
		if !l.hasFailed {
			l.backend.Auth.Deny(metrics.PortClient, l.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
		}
		l.fail(auth.ErrNoAuth)
		return nil
	}
	l.checkProbes()
	defer func() { clear(l.taken[:cap(l.taken)]) }()
	for left := l.mailbox.Len(); ; {
		var missed error
		if l.taken, missed = l.mailbox.Take(l.taken[:0]); missed != nil {
			l.fail(missed)
		}
		for _, d := range l.taken {
			if err := l.appendDelivery(d); err != nil {
				return err
			}
		}
		if left -= len(l.taken); left <= 0 || len(l.taken) == 0 {
			return nil
		}
	}
}

func (l *listener) appendDelivery(d pubsub.Delivery) error {
	s := d.Subscription
	switch {
	case s == nil:
		return l.appendInvalidation(d)
	case isSentinelEvent(d.Channel):
		return nil
	case s.Kind == pubsub.Pattern:
		l.out = resp.AppendBulk(resp.AppendBulk(l.client.appendPush(l.out, 4), "pmessage"), s.Name)
	case s.Kind == pubsub.Shard:
		l.out = l.client.appendPushHead(l.out, "smessage")
	default:
		l.out = l.client.appendPushHead(l.out, "message")
	}
	return l.pushTail(d.Channel, d.Text)
}
