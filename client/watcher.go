package client

import (
	"context"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/async"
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
	async.Signal(s.changed)
}

func (s *watcher) finish(reply wire.Frame) {
	s.mu.Lock()
	s.mu.end = &termination{reply, time.Now()}
	s.mu.Unlock()
	async.Signal(s.changed)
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
	if c.mu.watchers == nil {
		c.mu.watchers = map[uint64]*watcher{}
		c.mu.out = wire.AppendFrame(c.mu.out, wire.CanWatch(clusterProbeID)) // for leaderHint
	}
	s.id, s.bytes = c.appendLocked(&request)
	c.mu.watchers[s.id] = s
	c.mu.Unlock()
	c.kickWriter()
	return s, nil
}

// leaderHint returns the leader of group 1 according to the node, or "". A watch can move there if
// no configured address works. Its own replies name no leader.
func (c *connection) leaderHint() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.leader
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
