package redis

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/metrics"
	"github.com/connectraft/connect/server/internal/request/socket"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// A connection's goroutine pushes messages between batches, so a message is never interleaved with a reply. A second goroutine
// waits for input in the meantime.
//
// When a watch fails or is rejected, the error is sent as the channel's last message and the connection is closed, which makes
// libraries reconnect and resubscribe. An error reply would not work: ioredis throws on an unsolicited error, and drops the channel
// if a resubscription fails.

const (
	// accessCheckPeriod is how often an idle connection checks that its user still exists.
	accessCheckPeriod = time.Second
	// connectionAgeMin delays closing a new connection after a watch fails, because go-redis reconnects without backoff and the
	// failure may persist.
	connectionAgeMin = time.Second
	// pushBytes is the threshold for flushing messages, and for writing a response without copying it.
	pushBytes = 16 << 10
)

// pushState is the state common to subscriptions and listener. A service uses at most one of the two.
type pushState struct {
	watches     *watch.Stream
	hasMore     bool             // watches was not drained, so its Wake channel will not be signaled
	messages    <-chan struct{}  // Wake channel of a listener's mailbox
	accessCheck <-chan time.Time // nil for a server without users
	hasFailed   bool             // a watch failed, so the connection must be closed
}

func (c *connection) newPushState() pushState {
	s := pushState{watches: c.backend.Watches.NewStream()}
	if c.backend.Auth != nil {
		s.accessCheck = time.Tick(accessCheckPeriod)
	}
	return s
}

// pushState returns nil if the connection receives no push messages.
func (c *connection) pushState() *pushState {
	switch {
	case c.subscriptions != nil:
		return &c.subscriptions.pushState
	case c.listener != nil:
		return &c.listener.pushState
	}
	return nil
}

// fillAndPush waits for input like Buffer.Fill, and pushes messages in the meantime. It sets closing if a watch fails.
func (c *connection) fillAndPush() error {
	s := c.pushState()
	filled := make(chan error, 1)
	go func() { filled <- c.in.Fill(c.conn) }()
	err := c.startChannels()
	for err == nil && !s.hasFailed {
		select {
		case err := <-filled:
			if err != nil && c.port.IsStopping() {
				_ = c.push() // best effort: deliver the watches' shutdown errors
			}
			return err
		case <-s.ready():
		case <-s.messages:
		case <-s.accessCheck:
		}
		err = c.push()
	}
	_ = c.port.ReadUntil(c.conn, time.Now()) // if that fails, the read fails too
	<-filled
	if c.closing = true; err != nil {
		return err
	}
	return c.pushUntil(c.client.connectedAt.Add(connectionAgeMin))
}

// pushUntil serves the remaining channels of a connection that is about to be closed.
func (c *connection) pushUntil(end time.Time) error {
	for done := time.After(time.Until(end)); ; {
		select {
		case <-c.pushState().ready():
			if err := c.push(); err != nil {
				return err
			}
		case <-done:
			return c.push()
		case <-c.port.Stopping():
			return c.push()
		}
	}
}

// ready returns a channel that is signaled when watch messages may be pending.
func (s *pushState) ready() <-chan struct{} {
	if !s.hasMore {
		return s.watches.Ready()
	}
	now := make(chan struct{})
	close(now)
	return now
}

// startChannels starts the watches of newly subscribed channels.
func (c *connection) startChannels() error {
	s := c.subscriptions
	if s == nil {
		return nil
	}
	unstarted := s.unstarted
	s.unstarted = nil
	for _, ch := range unstarted {
		if s.byTag[ch.tag] == nil {
			continue // unsubscribed in the same batch
		}
		watchErr := s.watches.Watch(watch.Request{Tag: ch.tag, Group: ch.group, Query: ch.query, Bytes: int64(len(ch.name))})
		if ch.query = nil; watchErr == nil {
			continue
		}
		if err := c.pushMessage(watch.Message{Tag: ch.tag, Err: watchErr}); err != nil {
			return err
		}
	}
	return c.flush()
}

// push sends about one pending message per channel. Without that limit, rapidly changing responses would starve the client's
// commands.
func (c *connection) push() error {
	s := c.subscriptions
	if s == nil {
		return cmp.Or(c.appendPending(), c.flush())
	}
	for range s.count() + 1 {
		if c.isAnonymous() || s.roles.IsStale(&c.client.grant) {
			return c.pushNoAuth()
		}
		var m watch.Message
		if m, s.hasMore = s.watches.Next(); !s.hasMore {
			break
		}
		if err := c.pushMessage(m); err != nil {
			return err
		}
	}
	return c.flush()
}

// pushNoAuth fails all watches of a client whose access was revoked.
func (c *connection) pushNoAuth() error {
	s := c.subscriptions
	s.watches.Close()
	s.hasMore = false
	if len(s.byTag) > 0 {
		c.backend.Auth.Deny(metrics.PortClient, c.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
	}
	for _, ch := range s.byTag {
		if err := c.pushFailure(ch, auth.ErrNoAuth.Error()); err != nil {
			return err
		}
	}
	return c.flush()
}

// pushMessage sends a watch message, unless it repeats the last response.
func (c *connection) pushMessage(m watch.Message) error {
	ch := c.subscriptions.byTag[m.Tag]
	switch {
	case m.Err != nil:
		return c.pushFailure(ch, c.backend.Failure(m.Err, commands.Read).Text)
	case m.Response == nil || m.Response.Digest() == ch.sent:
		return nil
	}
	ch.sent = m.Response.Digest()
	return c.pushText(ch, m.Response.JSON(ch.declaration).Text)
}

// pushFailure sends the last message of a channel. failure is in RESP form.
func (c *connection) pushFailure(ch *channel, failure string) error {
	c.subscriptions.hasFailed = true
	delete(c.subscriptions.byTag, ch.tag)
	code, text, _ := strings.Cut(failure, " ")
	return c.pushText(ch, commands.FailureJSON(code, text, nil))
}

// pushText sends a message. The caller flushes after the last one.
func (c *connection) pushText(ch *channel, text []byte) error {
	c.out = c.appendPushHead(c.out, "message")
	return c.pushTail(ch.name, text)
}

func (c *connection) flushIfLarge() error {
	if len(c.out) < pushBytes {
		return nil
	}
	return c.flush()
}

// pushTail sends the last two values of a message.
func (c *connection) pushTail(channel string, text []byte) error {
	if c.out = resp.AppendBulk(c.out, channel); len(text) < pushBytes {
		c.out = resp.AppendBulk(c.out, text)
		return c.flushIfLarge()
	}
	c.out = fmt.Appendf(c.out, "$%d\r\n", len(text))
	if err := c.flush(); err != nil {
		return err
	}
	if err := socket.Write(c.conn, text, c.backend.Config.Limits.RequestTimeout); err != nil {
		return err
	}
	c.out = append(c.out, "\r\n"...)
	return c.flush()
}
