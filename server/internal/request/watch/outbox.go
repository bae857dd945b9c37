package watch

import (
	"container/list"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// Outbox multiplexes the watches of one connection. Only one goroutine may consume its messages, but any may add or cancel watches.
type Outbox struct {
	hub  *Hub
	wake chan struct{}

	// Guarded by hub.mu:
	subscribers map[uint64]*subscriber // by tag; nil after Close
	marked      list.List              // watchers with a pending message, oldest first
}

// Subscription specifies a read to watch.
type Subscription struct {
	Tag   uint64 // identifies the watch within its stream
	Group *node.Group
	Query []byte // an admitted read; it is copied
	// Confirms requests a progress notification every few seconds while the response is unchanged.
	Confirms bool
	// Bytes is the client-controlled memory that the caller retains for the watch. It counts against Options.Bytes.
	Bytes int64
}

// Message is a notification for a watcher. The first message carries a linearizable response or an error.
type Message struct {
	Tag        uint64
	Generation string
	Index      uint64  // index at which the response is valid; never decreases
	Answer     *Answer // nil in a progress notification; may repeat the previous response if a change was reverted
	// Err terminates the watch and frees its tag. It is an error from package node, or wraps statemachine.ErrWatchLimit.
	// Backend.Failure converts it for clients.
	Err error
}

// watcher is one client's watch on a read. It is guarded by hub.mu.
type subscriber struct {
	outbox *Outbox
	tag    uint64
	read   *read // nil after a failure or cancellation
	place  int   // index in read.watchers
	err    error
	bytes  int64 // accounted memory

	joining  *list.Element // element of notifier.joining
	mark     *list.Element // element of stream.pending, or nil
	markedAt int64         // notifier.confirmations at the last notification

	confirms  bool
	isServed  bool // the first response has been queued
	hasAnswer bool // the pending message carries a response
}

// NewOutbox returns a stream with no watches. The caller must close it.
func (h *Hub) NewOutbox() *Outbox {
	return &Outbox{hub: h, wake: make(chan struct{}, 1), subscribers: map[uint64]*subscriber{}}
}

// Subscribe adds a watch without blocking, replacing any with the same tag. It returns the same errors as Message.Err. It fails
// fast on a node that has long been without a leader, because other nodes may have one.
func (o *Outbox) Subscribe(to Subscription) error {
	h, isOverdue := o.hub, private.Of(to.Group).LeaderIsOverdue()
	h.mu.Lock()
	defer h.mu.Unlock()
	o.cancelLocked(to.Tag)
	switch {
	case o.subscribers == nil || h.mu.isClosed:
		return node.ErrClosed
	case isOverdue:
		return fmt.Errorf("%w: this node has been without a leader for too long", node.ErrNoLeader)
	}
	bytes := subscriberBytes + to.Bytes
	if f := h.feedOf(to.Group.ID()); f == nil || f.reads[string(to.Query)] == nil {
		bytes += bytesOfRead(to.Query)
	}
	if err := h.admitLocked(bytes); err != nil {
		return err
	}
	s := &subscriber{outbox: o, tag: to.Tag, confirms: to.Confirms, bytes: subscriberBytes + to.Bytes}
	o.subscribers[s.tag] = s
	h.mu.Subscribers++
	h.mu.Bytes += s.bytes
	s.joinLocked(to.Group, to.Query)
	return nil
}

// joinLocked adds the subscriber to a read, and requests its first answer. It creates the feed and the read if necessary.
func (s *subscriber) joinLocked(g *node.Group, query []byte) {
	h := s.outbox.hub
	f := h.feedOf(g.ID())
	if f == nil {
		f = h.startFeedLocked(g)
	}
	r := f.reads[string(query)]
	if r == nil {
		r = f.addReadLocked(query)
	}
	s.read, s.place = r, len(r.subscribers)
	r.subscribers = append(r.subscribers, s)
	s.joining = f.joining.PushBack(s)
	signal(f.joined)
}

// Cancel removes the watch with the given tag, if any, and discards its pending message.
func (o *Outbox) Cancel(tag uint64) {
	o.hub.mu.Lock()
	defer o.hub.mu.Unlock()
	o.cancelLocked(tag)
}

// Close cancels all watches and rejects new ones. It is idempotent.
func (o *Outbox) Close() {
	o.hub.mu.Lock()
	defer o.hub.mu.Unlock()
	for tag := range o.subscribers {
		o.cancelLocked(tag)
	}
	o.subscribers = nil
}

// Wake returns a channel that is signaled when messages may be pending. It is not signaled again until Next has drained them.
func (o *Outbox) Wake() <-chan struct{} { return o.wake }

// Next returns the next pending message. Call it only when the connection is writable, so that newer responses can replace unsent
// ones.
func (o *Outbox) Next() (m Message, ok bool) {
	h := o.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	first := o.marked.Front()
	if first == nil {
		return Message{}, false
	}
	s := first.Value.(*subscriber)
	if s.read == nil {
		o.cancelLocked(s.tag)
		return Message{Tag: s.tag, Err: s.err}, true
	}
	f := s.read.feed
	m = Message{Tag: s.tag, Generation: f.generation, Index: max(s.read.index, f.holds)}
	if s.hasAnswer {
		m.Answer = s.read.answer
		h.mu.Sent++
	}
	o.marked.Remove(first)
	s.mark, s.hasAnswer = nil, false
	return m, true
}

// cancelLocked removes a watcher and releases its quota. A failed watcher counts against the limits until its error is consumed, so
// that a stalled client cannot accumulate errors.
func (o *Outbox) cancelLocked(tag uint64) {
	s := o.subscribers[tag]
	if s == nil {
		return
	}
	s.leaveLocked()
	if s.mark != nil {
		o.marked.Remove(s.mark)
	}
	delete(o.subscribers, tag)
	o.hub.mu.Subscribers--
	o.hub.mu.Bytes -= s.bytes
}

// notifyLocked queues a message for the watcher. It returns false if one was already pending.
func (s *subscriber) markLocked(hasAnswer bool) bool {
	s.hasAnswer = s.hasAnswer || hasAnswer
	if s.read != nil {
		s.markedAt = s.read.feed.confirmations
	}
	if s.mark != nil {
		return false
	}
	o := s.outbox
	if s.mark = o.marked.PushBack(s); o.marked.Len() == 1 {
		signal(o.wake)
	}
	return true
}

// failLocked queues err as the watcher's final message.
func (s *subscriber) endLocked(err error) {
	s.leaveLocked()
	s.err = err
	s.markLocked(false)
}

// leaveLocked detaches the watcher from its read.
func (s *subscriber) leaveLocked() {
	r := s.read
	if r == nil {
		return
	}
	if s.joining != nil {
		r.feed.joining.Remove(s.joining)
	}
	last := len(r.subscribers) - 1
	moved := r.subscribers[last]
	r.subscribers[s.place], moved.place = moved, s.place
	r.subscribers[last] = nil
	r.subscribers, s.read, s.joining = r.subscribers[:last], nil, nil
	if last == 0 {
		r.dropLocked()
	} else if last < cap(r.subscribers)/4 {
		r.subscribers = append([]*subscriber(nil), r.subscribers...)
	}
}

// progressInterval is the approximate time between progress notifications.
const quietTime = 3 * time.Second
