package watch

import (
	"container/list"
	"fmt"
	"strconv"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// Stream multiplexes the watches of one connection. Only one goroutine may consume its messages, but any may add or cancel watches.
type Stream struct {
	hub  *Hub
	wake chan struct{}

	// Guarded by hub.mu:
	watchers map[uint64]*watcher // by tag; nil after Close
	pending  list.List           // watchers with a pending message, oldest first
}

// Request specifies a read to watch.
type Request struct {
	Tag   uint64 // identifies the watch within its stream
	Group *node.Group
	Query []byte // an admitted read, or a write that waits; it is copied
	// ProgressNotify requests a progress notification every few seconds while the response is unchanged.
	ProgressNotify bool
	// Bytes is the client-controlled memory that the caller retains for the watch. It counts against Options.Bytes.
	Bytes int64
}

// Message is a notification for a watcher. The first message carries a linearizable response or an error.
type Message struct {
	Tag        uint64
	Generation string
	Index      uint64    // index at which the response is valid; never decreases
	Response   *Response // nil in a progress notification; may repeat the previous response if a change was reverted
	// Err terminates the watch and frees its tag. It is an error from package node, or wraps statemachine.ErrWatchLimit.
	// Backend.Failure converts it for clients.
	Err error
}

// watcher is one client's watch on a read. It is guarded by hub.mu.
type watcher struct {
	stream   *Stream
	tag      uint64
	read     *read // nil after a failure or cancellation
	position int   // index in read.watchers
	err      error
	bytes    int64 // accounted memory
	arrival  uint64
	turn     turn

	joining    *list.Element // element of notifier.joining
	queued     *list.Element // element of line.waiters, for a waiter
	pending    *list.Element // element of stream.pending, or nil
	notifiedAt int64         // notifier.confirmations at the last notification

	wantsProgress bool
	isEvaluated   bool // the read has run for this watcher
	isServed      bool // the first response has been queued
	hasResponse   bool // the pending message carries a response
}

// NewStream returns a stream with no watches. The caller must close it.
func (h *Hub) NewStream() *Stream {
	return &Stream{hub: h, wake: make(chan struct{}, 1), watchers: map[uint64]*watcher{}}
}

// Watch adds a watch without blocking, replacing any with the same tag. It returns the same errors as Message.Err. It fails
// fast on a node that has long been without a leader, because other nodes may have one.
func (s *Stream) Watch(request Request) error {
	h, isOverdue := s.hub, private.Of(request.Group).LeaderIsOverdue()
	h.mu.Lock()
	defer h.mu.Unlock()
	s.cancelLocked(request.Tag)
	switch {
	case s.watchers == nil || h.mu.isClosed:
		return node.ErrClosed
	case isOverdue:
		return fmt.Errorf("%w: this node has been without a leader for too long", node.ErrNoLeader)
	}
	bytes := watcherBytes + request.Bytes
	if n := h.notifierOf(h.keyOf(request.Group, request.Query)); n == nil || n.reads[string(request.Query)] == nil {
		bytes += readSize(request.Query)
	}
	if err := h.admitLocked(bytes); err != nil {
		return err
	}
	w := &watcher{stream: s, tag: request.Tag, wantsProgress: request.ProgressNotify, bytes: watcherBytes + request.Bytes}
	h.mu.arrivals++
	w.arrival, s.watchers[w.tag] = h.mu.arrivals, w
	h.mu.Count++
	h.mu.Bytes += w.bytes
	w.joinLocked(request.Group, request.Query)
	return nil
}

// joinLocked adds the watcher to a read, and requests its first response. It creates the notifier and the read if necessary.
func (w *watcher) joinLocked(g *node.Group, query []byte) {
	h := w.stream.hub
	key := h.keyOf(g, query)
	n := h.notifierOf(key)
	if n == nil {
		n = h.startNotifierLocked(g, key)
	}
	readKey := string(query)
	if key.hasWaiters && !n.grantsTurns() { // each has its own turns, so they cannot share a watch at the source
		readKey = strconv.FormatUint(w.arrival, 10)
	}
	r := n.reads[readKey]
	if r == nil {
		r = n.addReadLocked(readKey, query)
	}
	w.read, w.position = r, len(r.watchers)
	r.watchers = append(r.watchers, w)
	if n.grantsTurns() {
		n.enqueueLocked(w)
	}
	w.joining = n.joining.PushBack(w)
	async.Signal(n.joined)
}

// Cancel removes the watch with the given tag, if any, and discards its pending message.
func (s *Stream) Cancel(tag uint64) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	s.cancelLocked(tag)
}

// Close cancels all watches and rejects new ones. It is idempotent.
func (s *Stream) Close() {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	for tag := range s.watchers {
		s.cancelLocked(tag)
	}
	s.watchers = nil
}

// Ready returns a channel that is signaled when messages may be pending. It is not signaled again until Next has drained them.
func (s *Stream) Ready() <-chan struct{} { return s.wake }

// Next returns the next pending message. Call it only when the connection is writable, so that newer responses can replace unsent
// ones.
func (s *Stream) Next() (m Message, ok bool) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	first := s.pending.Front()
	if first == nil {
		return Message{}, false
	}
	w := first.Value.(*watcher)
	if w.read == nil {
		s.cancelLocked(w.tag)
		return Message{Tag: w.tag, Err: w.err}, true
	}
	n := w.read.notifier
	m = Message{Tag: w.tag, Generation: n.generation, Index: max(w.read.index, n.validAt)}
	if w.hasResponse {
		m.Response = w.read.response
		if n.grantsTurns() {
			m.Response = &Response{Bytes: typed.TurnIf(w.hasTurn())}
		}
		h.mu.Updates++
	}
	s.pending.Remove(first)
	w.pending, w.hasResponse = nil, false
	return m, true
}

// cancelLocked removes a watcher and releases its quota. A failed watcher counts against the limits until its error is consumed, so
// that a stalled client cannot accumulate errors.
func (s *Stream) cancelLocked(tag uint64) {
	w := s.watchers[tag]
	if w == nil {
		return
	}
	w.leaveLocked()
	if w.pending != nil {
		s.pending.Remove(w.pending)
	}
	delete(s.watchers, tag)
	s.hub.mu.Count--
	s.hub.mu.Bytes -= w.bytes
}

// notifyLocked queues a message for the watcher. It returns false if one was already pending.
func (w *watcher) notifyLocked(hasResponse bool) bool {
	w.hasResponse = w.hasResponse || hasResponse
	if w.read != nil {
		w.notifiedAt = w.read.notifier.confirmations
	}
	if w.pending != nil {
		return false
	}
	s := w.stream
	if w.pending = s.pending.PushBack(w); s.pending.Len() == 1 {
		async.Signal(s.wake)
	}
	return true
}

// failLocked queues err as the watcher's final message.
func (w *watcher) failLocked(err error) {
	w.leaveLocked()
	w.err = err
	w.notifyLocked(false)
}

// leaveLocked detaches the watcher from its read.
func (w *watcher) leaveLocked() {
	r := w.read
	if r == nil {
		return
	}
	if w.joining != nil {
		r.notifier.joining.Remove(w.joining)
	}
	if r.notifier.grantsTurns() {
		r.notifier.dequeueLocked(w)
	} else if r.notifier.key.hasWaiters {
		async.Signal(r.notifier.joined) // the waiter may have a turn at the source
	}
	last := len(r.watchers) - 1
	moved := r.watchers[last]
	r.watchers[w.position], moved.position = moved, w.position
	r.watchers[last] = nil
	r.watchers, w.read, w.joining = r.watchers[:last], nil, nil
	if last == 0 {
		r.dropLocked()
	} else if last < cap(r.watchers)/4 {
		r.watchers = append([]*watcher(nil), r.watchers...)
	}
}

// progressInterval is the approximate time between progress notifications.
const progressInterval = 3 * time.Second
