package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// subscriber is a read that is followed on one connection. It has a slot for one notice, so the reader of the connection
// never waits for a slow loop.
type subscriber struct {
	conn  *connection
	id    uint64
	wake  chan struct{} // one token: the slot may have changed
	bytes int           // of the request, until the node has answered it; guarded by the lock of conn

	mu struct {
		sync.Mutex
		notice    wire.Notice
		hasNotice bool
		end       *ending // nil = the subscriber goes on
	}
}

// ending is why a subscriber has ended, and when.
type ending struct {
	reply wire.Frame // with a status other than OK, or of the kind skipped or lost
	at    time.Time
}

// put takes a notice. A confirmation keeps the answer that is waiting.
func (s *subscriber) put(n wire.Notice) {
	s.mu.Lock()
	if n.Answer == nil {
		n.Answer = s.mu.notice.Answer
	}
	s.mu.notice, s.mu.hasNotice = n, true
	s.mu.Unlock()
	signal(s.wake)
}

// finish takes the last reply.
func (s *subscriber) finish(reply wire.Frame) {
	s.mu.Lock()
	s.mu.end = &ending{reply, time.Now()}
	s.mu.Unlock()
	signal(s.wake)
}

// next waits for a notice or for the end, which comes after the last notice. An error is that of ctx.
func (s *subscriber) next(ctx context.Context) (wire.Notice, *ending, error) {
	for ctx.Err() == nil {
		s.mu.Lock()
		notice, hasNotice, end := s.mu.notice, s.mu.hasNotice, s.mu.end
		s.mu.notice, s.mu.hasNotice = wire.Notice{}, false
		s.mu.Unlock()
		if hasNotice {
			return notice, nil, nil
		}
		if end != nil {
			return wire.Notice{}, end, nil
		}
		select {
		case <-s.wake:
		case <-ctx.Done():
		}
	}
	return wire.Notice{}, nil, context.Cause(ctx)
}

// cancel tells the node to drop the subscriber, unless it has ended.
func (s *subscriber) cancel() {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.subscribers[s.id] == s {
		c.unfollowLocked(s)
	}
}

// unfollowLocked removes a subscriber that the node still has. The request is small, and need not wait for room.
func (c *connection) unfollowLocked(s *subscriber) {
	delete(c.mu.subscribers, s.id)
	c.mu.waitingBytes -= s.bytes
	c.mu.out = wire.AppendFrame(c.mu.out, wire.Frame{ID: s.id, Kind: wire.CancelWatch})
	c.kickWriter()
}

// subscribe sends a Follow request. It takes no place in the window.
func (c *connection) subscribe(ctx context.Context, request wire.Frame) (*subscriber, error) {
	s := &subscriber{conn: c, wake: make(chan struct{}, 1)}
	if err := c.lockWithRoom(ctx); err != nil {
		return nil, err
	}
	s.id, s.bytes = c.appendLocked(&request)
	if c.mu.subscribers == nil {
		c.mu.subscribers = map[uint64]*subscriber{}
	}
	c.mu.subscribers[s.id] = s
	c.mu.Unlock()
	c.kickWriter()
	return s, nil
}

// deliverLocked hands a reply to its subscriber, if there is one.
func (c *connection) deliverLocked(reply *wire.Frame) error {
	s := c.mu.subscribers[reply.ID]
	if s == nil {
		return nil
	}
	c.mu.waitingBytes -= s.bytes
	s.bytes = 0
	switch {
	case reply.Kind == skipped:
		c.unfollowLocked(s)
		s.finish(*reply)
	case reply.Status != wire.OK:
		delete(c.mu.subscribers, s.id)
		s.finish(*reply)
	default:
		notice, ok := wire.ParseNotice(reply)
		if !ok {
			return wire.ErrFrame
		}
		s.put(notice)
	}
	return nil
}

// question is the wire.CanFollow request of a connection, which all its subscribers share.
type question struct {
	arrives  chan wire.Frame // the subscriber that receives the reply stores it, and closes answered
	answered chan struct{}
	reply    wire.Frame
}

// errCannotFollow: the node has an older program.
var errCannotFollow = errors.New("the node's version does not support watches; upgrade the node")

// askToFollow returns the node's reply to wire.CanFollow. Only the first call on a connection sends the request.
func (c *connection) askToFollow(ctx context.Context) (wire.Frame, error) {
	if err := c.lockWithRoom(ctx); err != nil {
		return wire.Frame{}, err
	}
	q := c.mu.question
	if q == nil {
		q = &question{arrives: make(chan wire.Frame, 1), answered: make(chan struct{})}
		request := wire.CanFollow(0)
		id, bytes := c.appendLocked(&request)
		c.mu.question, c.mu.waiting[id] = q, unanswered{reply: q.arrives, bytes: bytes}
		c.kickWriter()
	}
	c.mu.Unlock()
	select {
	case reply := <-q.arrives:
		q.reply = reply
		close(q.answered)
	case <-q.answered:
	case <-ctx.Done():
		return wire.Frame{}, context.Cause(ctx)
	}
	if q.reply.Kind == lost {
		return wire.Frame{}, c.reason()
	}
	return q.reply, nil
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
