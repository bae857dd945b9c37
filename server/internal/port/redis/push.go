package redis

import (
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
	*link
	watches     *watch.Stream    // nil while the part is closed
	hasMore     bool             // watches was not drained, so its Wake channel will not be signaled
	messages    <-chan struct{}  // Wake channel of a listener's mailbox
	accessCheck <-chan time.Time // nil for a server without users
	hasFailed   bool             // a watch failed, so the connection must be closed
}

func (s *pushState) isOpen() bool { return s.watches != nil }

func (s *pushState) open() {
	s.watches = s.backend.Watches.NewStream()
	if s.backend.Auth != nil {
		s.accessCheck = time.Tick(accessCheckPeriod)
	}
}

// pushState returns nil if the connection receives no push messages.
func (c *connection) pushState() *pushState {
	switch {
	case c.subscriptions.isOpen():
		return &c.subscriptions.pushState
	case c.listener.isOpen():
		return &c.listener.pushState
	}
	return nil
}

// fillAndPush waits for input like Buffer.Fill, and pushes messages in the meantime. It sets closing if a watch fails.
func (c *connection) fillAndPush() error {
	s, push := c.pushState(), c.listener.push
	if c.subscriptions.isOpen() {
		push = c.subscriptions.push
	}
	filled := make(chan error, 1)
	go func() { filled <- c.in.Fill(c.conn) }()
	err := c.subscriptions.startChannels()
	for err == nil && !s.hasFailed {
		select {
		case err := <-filled:
			if err != nil && c.port.IsStopping() {
				_ = push() // best effort: deliver the watches' shutdown errors
			}
			return err
		case <-s.ready():
		case <-s.messages:
		case <-s.accessCheck:
		}
		err = push()
	}
	_ = c.port.ReadUntil(c.conn, time.Now()) // if that fails, the read fails too
	<-filled
	if c.closing = true; err != nil {
		return err
	}
	return s.pushUntilMinAge(push)
}

// pushUntilMinAge serves the remaining channels of a connection that is about to be closed.
func (s *pushState) pushUntilMinAge(push func() error) error {
	for done := time.After(time.Until(s.client.connectedAt.Add(connectionAgeMin))); ; {
		select {
		case <-s.ready():
			if err := push(); err != nil {
				return err
			}
		case <-done:
			return push()
		case <-s.port.Stopping():
			return push()
		}
	}
}

// ready returns a channel that is signaled when watch messages may be pending, or nil while the part is closed.
func (s *pushState) ready() <-chan struct{} {
	if !s.isOpen() {
		return nil
	}
	if !s.hasMore {
		return s.watches.Ready()
	}
	now := make(chan struct{})
	close(now)
	return now
}

// startChannels starts the watches of newly subscribed channels.
func (s *subscriptions) startChannels() error {
	if !s.isOpen() {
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
		if err := s.pushMessage(watch.Message{Tag: ch.tag, Err: watchErr}); err != nil {
			return err
		}
	}
	return s.flush()
}

// push sends about one pending message per channel. Without that limit, rapidly changing responses would starve the client's
// commands.
func (s *subscriptions) push() error {
	for range s.count() + 1 {
		if s.isAnonymous() || s.roles.IsStale(&s.client.grant) {
			return s.pushNoAuth()
		}
		var m watch.Message
		if m, s.hasMore = s.watches.Next(); !s.hasMore {
			break
		}
		if err := s.pushMessage(m); err != nil {
			return err
		}
	}
	return s.flush()
}

// pushNoAuth fails all watches of a client whose access was revoked.
func (s *subscriptions) pushNoAuth() error {
	s.watches.Close()
	s.hasMore = false
	if len(s.byTag) > 0 {
		s.backend.Auth.Deny(metrics.PortClient, s.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
	}
	for _, ch := range s.byTag {
		if err := s.pushFailure(ch, auth.ErrNoAuth.Error()); err != nil {
			return err
		}
	}
	return s.flush()
}

// pushMessage sends a watch message, unless it repeats the last response.
func (s *subscriptions) pushMessage(m watch.Message) error {
	ch := s.byTag[m.Tag]
	switch {
	case m.Err != nil:
		return s.pushFailure(ch, s.backend.Failure(m.Err, commands.Read).Text)
	case m.Response == nil || m.Response.Digest() == ch.sent:
		return nil
	}
	ch.sent = m.Response.Digest()
	return s.pushText(ch, m.Response.JSON(ch.declaration).Text)
}

// pushFailure sends the last message of a channel. failure is in RESP form.
func (s *subscriptions) pushFailure(ch *channel, failure string) error {
	s.hasFailed = true
	delete(s.byTag, ch.tag)
	code, text, _ := strings.Cut(failure, " ")
	return s.pushText(ch, commands.FailureJSON(code, text, nil))
}

// pushText sends a message. The caller flushes after the last one.
func (s *subscriptions) pushText(ch *channel, text []byte) error {
	s.out = s.client.appendPushHead(s.out, "message")
	return s.pushTail(ch.name, text)
}

func (c *link) flushIfLarge() error {
	if len(c.out) < pushBytes {
		return nil
	}
	return c.flush()
}

// pushTail sends the last two values of a message.
func (c *link) pushTail(channel string, text []byte) error {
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
