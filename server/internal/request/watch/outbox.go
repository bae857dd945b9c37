package watch

import (
	"container/list"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// Outbox has the subscribers of one connection. One goroutine takes their messages; any may subscribe and cancel.
type Outbox struct {
	hub  *Hub
	wake chan struct{}

	// Guarded by the lock of the hub:
	subscribers map[uint64]*subscriber // by tag; nil = the outbox is closed
	marked      list.List              // of the subscribers that have a message, oldest first
}

// Subscription says which read a subscriber follows.
type Subscription struct {
	Tag   uint64 // names the subscriber within its outbox
	Group *node.Group
	Query []byte // an admitted read; it is copied
	// Confirms asks for a message without an answer every few seconds in which the answer has not changed.
	Confirms bool
	// Bytes is memory that the caller keeps for the subscriber, and whose size the client chooses. It counts against Options.Bytes.
	Bytes int64
}

// Message is what a subscriber is told. The first one has an answer, which is linearizable, or an error.
type Message struct {
	Tag        uint64
	Generation string
	Index      uint64  // at which the answer holds; it never goes back
	Answer     *Answer // nil = the previous one still holds. An answer that has changed back meanwhile comes again
	// Err is not nil in the last message of a subscriber: an error of package node, or one that wraps statemachine.ErrWatchLimit.
	// Backend.Failure explains it. The tag is free again.
	Err error
}

// subscriber is guarded by the lock of the hub.
type subscriber struct {
	outbox *Outbox
	tag    uint64
	read   *read // nil = it has ended or was cancelled
	place  int   // in read.subscribers
	err    error // why it has ended
	bytes  int64 // that it is counted with

	joining  *list.Element // in feed.joining
	mark     *list.Element // in outbox.marked; nil = it has no message
	markedAt int64         // feed.confirmations when it was last marked

	confirms  bool
	isServed  bool // its first answer is there
	hasAnswer bool // its message has an answer
}

// NewOutbox returns an empty outbox. It has to be closed.
func (h *Hub) NewOutbox() *Outbox {
	return &Outbox{hub: h, wake: make(chan struct{}, 1), subscribers: map[uint64]*subscriber{}}
}

// Subscribe adds a subscriber, in the place of any with the same tag, and does not wait. The errors are those of [Message].
func (o *Outbox) Subscribe(to Subscription) error {
	h, isOverdue := o.hub, private.Of(to.Group).LeaderIsOverdue()
	h.mu.Lock()
	defer h.mu.Unlock()
	o.cancelLocked(to.Tag)
	switch {
	case o.subscribers == nil || h.mu.isClosed:
		return node.ErrClosed
	case isOverdue: // other nodes may have a leader, and the client should not wait here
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

// Cancel removes a subscriber, if there is one with the tag. Next returns no more messages of it.
func (o *Outbox) Cancel(tag uint64) {
	o.hub.mu.Lock()
	defer o.hub.mu.Unlock()
	o.cancelLocked(tag)
}

// Close removes all subscribers, and refuses new ones. It may be called again.
func (o *Outbox) Close() {
	o.hub.mu.Lock()
	defer o.hub.mu.Unlock()
	for tag := range o.subscribers {
		o.cancelLocked(tag)
	}
	o.subscribers = nil
}

// Wake delivers when there may be messages. Call Next until it has no more: only then does Wake deliver again.
func (o *Outbox) Wake() <-chan struct{} { return o.wake }

// Next returns the next message, if there is one. Call it when the connection can take the message: until then a newer answer
// replaces the one that waits.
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

// cancelLocked frees the room of a subscriber. One that has ended keeps its room until its error is taken, so that a client that does
// not read cannot pile up errors.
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

// markLocked gives the subscriber a message, and reports whether it had none.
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

// endLocked makes an error the subscriber's last message.
func (s *subscriber) endLocked(err error) {
	s.leaveLocked()
	s.err = err
	s.markLocked(false)
}

// leaveLocked takes the subscriber away from its read.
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

// quietTime is for about how long a subscriber that wants confirmations is told nothing.
const quietTime = 3 * time.Second
