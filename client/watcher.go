package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// watcher is a watch on one connection. It buffers only the latest notification, so a slow consumer never blocks the connection's
// reader.
type watcher struct {
	conn    *connection
	id      uint64
	group   uint64        // never 0
	changed chan struct{} // signals that notice or end may have changed
	bytes   int           // size of the request until its first response; guarded by conn.mu

	mu struct {
		sync.Mutex
		notice    wire.Notice
		hasNotice bool
		end       *termination // nil while the watch is active
	}
}

// termination records why and when a watch ended.
type termination struct {
	reply wire.Frame // has a status other than OK, or the kind skipped, moved or lost
	at    time.Time
}

// put buffers a notification. A progress notification does not discard an undelivered result.
func (s *watcher) put(n wire.Notice) {
	s.mu.Lock()
	if n.Answer == nil {
		n.Answer = s.mu.notice.Answer
	}
	s.mu.notice, s.mu.hasNotice = n, true
	s.mu.Unlock()
	signal(s.changed)
}

func (s *watcher) finish(reply wire.Frame) {
	s.mu.Lock()
	s.mu.end = &termination{reply, time.Now()}
	s.mu.Unlock()
	signal(s.changed)
}

// next waits for a notification or the termination, which is delivered last. It returns an error only if ctx is done.
func (s *watcher) next(ctx context.Context) (wire.Notice, *termination, error) {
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
		case <-s.changed:
		case <-ctx.Done():
		}
	}
	return wire.Notice{}, nil, context.Cause(ctx)
}

// cancel cancels the watch on the node, if it is still active.
func (s *watcher) cancel() {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.watchers[s.id] == s {
		c.cancelWatchLocked(s)
	}
}

// cancelWatchLocked removes an active watcher. The request is small, so it bypasses the send buffer's limit.
func (c *connection) cancelWatchLocked(s *watcher) {
	delete(c.mu.watchers, s.id)
	c.mu.waitingBytes -= s.bytes
	c.mu.out = wire.AppendFrame(c.mu.out, wire.Frame{ID: s.id, Kind: wire.CancelWatch})
	c.kickWriter()
}

// watch sends a Watch request, which does not count toward the in-flight limit.
func (c *connection) watch(ctx context.Context, request wire.Frame) (*watcher, error) {
	s := &watcher{conn: c, group: groupOf(&request), changed: make(chan struct{}, 1)}
	if err := c.lockWithRoom(ctx); err != nil {
		return nil, err
	}
	s.id, s.bytes = c.appendLocked(&request)
	if c.mu.watchers == nil {
		c.mu.watchers = map[uint64]*watcher{}
	}
	c.mu.watchers[s.id] = s
	c.mu.Unlock()
	c.kickWriter()
	return s, nil
}

// deliverLocked passes a reply to its watcher, if any.
func (c *connection) deliverLocked(reply *wire.Frame) error {
	s := c.mu.watchers[reply.ID]
	if s == nil {
		return nil
	}
	c.mu.waitingBytes -= s.bytes
	s.bytes = 0
	switch {
	case reply.Kind == skipped:
		c.cancelWatchLocked(s)
		s.finish(*reply)
	case reply.Status != wire.OK:
		delete(c.mu.watchers, s.id)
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

// watchProbe is the request that checks whether a node supports watches. All watchers on a connection share it.
type watchProbe struct {
	replies chan wire.Frame // the watcher that receives the reply stores it and closes done
	done    chan struct{}
	reply   wire.Frame
}

var errWatchUnsupported = errors.New("the node's version does not support watches; upgrade the node")

// probeWatchSupport returns the node's reply to the probe. Only the first call on a connection sends the request.
func (c *connection) probeWatchSupport(ctx context.Context) (wire.Frame, error) {
	if err := c.lockWithRoom(ctx); err != nil {
		return wire.Frame{}, err
	}
	q := c.mu.watchProbe
	if q == nil {
		q = &watchProbe{replies: make(chan wire.Frame, 1), done: make(chan struct{})}
		request := wire.CanWatch(0)
		id, bytes := c.appendLocked(&request)
		c.mu.watchProbe, c.mu.waiting[id] = q, unanswered{reply: q.replies, bytes: bytes, group: 1, isRepeatable: true}
		c.kickWriter()
	}
	c.mu.Unlock()
	select {
	case reply := <-q.replies:
		if reply.Kind == moved { // the next watch must probe again
			c.mu.Lock()
			c.mu.watchProbe = nil
			c.mu.Unlock()
		}
		q.reply = reply
		close(q.done)
	case <-q.done:
	case <-ctx.Done():
		return wire.Frame{}, context.Cause(ctx)
	}
	switch q.reply.Kind {
	case lost:
		return wire.Frame{}, c.reason()
	case moved:
		return wire.Frame{}, movedTo(q.reply.Leader)
	}
	return q.reply, nil
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
