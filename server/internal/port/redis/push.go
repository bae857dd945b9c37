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

// The goroutine of a connection sends messages between two batches, so a message never lands inside a reply. Meanwhile a
// second goroutine waits for input.
//
// When a subscriber ends or the node refuses one, the last message of its channel says why, and the connection is closed. Libraries
// then connect and subscribe again. An error reply would not do: ioredis throws on one that answers no command, and after one that
// answers a repeated SUBSCRIBE it forgets the channel.

const (
	// rightsCheckPeriod is how often an idle connection checks that its user still exists.
	rightsCheckPeriod = time.Second
	// connectionAgeMin is how old a connection has to be before a failed subscriber closes it. go-redis connects again without a
	// pause, and the failure may last.
	connectionAgeMin = time.Second
	// pushBytes is the size from which messages are flushed, and from which an answer is written without a copy.
	pushBytes = 16 << 10
)

// stream is what the two kinds of subscribers share: those that follow reads, and listeners. A service has one kind at most.
type stream struct {
	outbox      *watch.Outbox
	hasMore     bool             // the outbox may have messages that its Wake does not announce
	mail        <-chan struct{}  // the Wake of a listener's mailbox
	rightsCheck <-chan time.Time // nil for a server without users
	hasFailed   bool             // a subscriber has ended, so the connection ends too
}

func (c *connection) newStream() stream {
	s := stream{outbox: c.backend.Watches.NewOutbox()}
	if c.backend.Guard != nil {
		s.rightsCheck = time.Tick(rightsCheckPeriod)
	}
	return s
}

// stream returns nil for a connection that is sent only replies.
func (c *connection) stream() *stream {
	switch {
	case c.subscriptions != nil:
		return &c.subscriptions.stream
	case c.listener != nil:
		return &c.listener.stream
	}
	return nil
}

// fillAndPush waits for input like Buffer.Fill, and sends messages meanwhile. It sets closing if a subscriber has ended.
func (c *connection) fillAndPush() error {
	s := c.stream()
	filled := make(chan error, 1)
	go func() { filled <- c.in.Fill(c.conn) }()
	err := c.startChannels()
	for err == nil && !s.hasFailed {
		select {
		case err := <-filled:
			if err != nil && c.port.IsStopping() {
				_ = c.push() // the subscribers have ended before the port stops; the connection ends in any case
			}
			return err
		case <-s.wake():
		case <-s.mail:
		case <-s.rightsCheck:
		}
		err = c.push()
	}
	_ = c.port.ReadUntil(c.conn, time.Now()) // if that fails, the read fails too
	<-filled
	if c.closing = true; err != nil {
		return err
	}
	return c.pushUntil(c.client.begun.Add(connectionAgeMin))
}

// pushUntil serves the remaining channels of a connection that is about to be closed.
func (c *connection) pushUntil(end time.Time) error {
	for ended := time.After(time.Until(end)); ; {
		select {
		case <-c.stream().wake():
			if err := c.push(); err != nil {
				return err
			}
		case <-ended:
			return c.push()
		case <-c.port.Stopping():
			return c.push()
		}
	}
}

// wake delivers when the outbox may have messages.
func (s *stream) wake() <-chan struct{} {
	if !s.hasMore {
		return s.outbox.Wake()
	}
	now := make(chan struct{})
	close(now)
	return now
}

// startChannels gives the new channels their subscribers.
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
		refusal := s.outbox.Subscribe(watch.Subscription{Tag: ch.tag, Group: ch.group, Query: ch.query, Bytes: int64(len(ch.name))})
		if ch.query = nil; refusal == nil {
			continue
		}
		if err := c.pushMessage(watch.Message{Tag: ch.tag, Err: refusal}); err != nil {
			return err
		}
	}
	return c.flush()
}

// push sends the messages that wait, but not many more than one for each channel: answers may change faster than the client
// reads, and its commands need their turn.
func (c *connection) push() error {
	s := c.subscriptions
	if s == nil {
		return cmp.Or(c.appendAnnounced(), c.flush())
	}
	for range s.count() + 1 {
		if c.isAnonymous() {
			return c.pushNoAuth()
		}
		var m watch.Message
		if m, s.hasMore = s.outbox.Next(); !s.hasMore {
			break
		}
		if err := c.pushMessage(m); err != nil {
			return err
		}
	}
	return c.flush()
}

// pushNoAuth ends all subscribers of a client that has lost its user.
func (c *connection) pushNoAuth() error {
	s := c.subscriptions
	s.outbox.Close()
	s.hasMore = false
	if len(s.byTag) > 0 {
		c.backend.Guard.Deny(metrics.PortClient, c.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
	}
	for _, ch := range s.byTag {
		if err := c.pushFailure(ch, auth.ErrNoAuth.Error()); err != nil {
			return err
		}
	}
	return c.flush()
}

// pushMessage passes on a message of the outbox, unless it repeats the last answer.
func (c *connection) pushMessage(m watch.Message) error {
	ch := c.subscriptions.byTag[m.Tag]
	switch {
	case m.Err != nil:
		return c.pushFailure(ch, c.backend.Failure(m.Err, commands.Read).Text)
	case m.Answer == nil || m.Answer.Digest() == ch.sent:
		return nil
	}
	ch.sent = m.Answer.Digest()
	return c.pushText(ch, m.Answer.JSON(ch.declaration).Text)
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
