package pubsub

import (
	"errors"

	"github.com/connectraft/connect/internal/system/async"
)

var (
	errSkipped = errors.New("this node installed a snapshot and missed the messages published before the snapshot")
	errTooSlow = errors.New("queued messages exceed a quarter of limits.subscribed_bytes, and this client has the largest backlog")
)

// Mailbox queues the messages for one connection. It is not safe for concurrent use.
type Mailbox struct {
	hub  *Hub
	id   int64
	wake chan struct{}

	// Guarded by hub.mu:
	queue []run
	count int   // number of queued messages
	bytes int64 // size of the queue, ignoring sharing
	err   error // once set, new messages are dropped
}

// Message is a published message or an invalidation. Mailboxes share it, so it must not be changed.
type Message struct {
	Channel string
	Text    []byte
	Keys    []string // invalidated keys; nil means all

	bytes int64
	refs  int // reference count; guarded by hub.mu
}

// Delivery is a message with the subscription or tracker that it matched. If both are nil, it is an invalidation forwarded by
// another connection.
type Delivery struct {
	*Message
	Subscription *Subscription
	Tracker      *Tracker
}

// run is a sequence of consecutive deliveries for the same subscription or tracker. Mailboxes share the linked list, so the memory
// for a burst on one channel does not grow with the number of subscribers.
type run struct {
	first, last  *link
	subscription *Subscription
	tracker      *Tracker
}

// link is a node in the shared message list of one channel, pattern, key or prefix.
type link struct {
	*Message
	next *link // nil when runs is 0, to avoid retaining unaccounted messages
	runs int   // number of runs that contain both this link and next
}

// Estimates for memory accounting.
const (
	messageBytes = 96
	keyBytes     = 16
	runBytes     = 48
	linkBytes    = 24
)

// NewMailbox returns an empty mailbox for the given client ID. The caller must close it.
func (h *Hub) NewMailbox(id int64) *Mailbox {
	m := &Mailbox{hub: h, id: id, wake: make(chan struct{}, 1)}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mailboxes[id] = m
	return m
}

// HasMailbox reports whether the given client has a mailbox.
func (h *Hub) HasMailbox(id int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mailboxes[id] != nil
}

// Forward queues an invalidation for the given client. It returns false if the client has no mailbox.
func (h *Hub) Forward(id int64, keys []string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	m := h.mailboxes[id]
	if m != nil {
		m.enqueueLocked(invalidation(keys), nil, nil)
	}
	return m != nil
}

// Close discards the queued messages. Cancel the mailbox's subscriptions and close its tracker first.
func (m *Mailbox) Close() {
	m.hub.mu.Lock()
	defer m.hub.mu.Unlock()
	m.dropLocked()
	delete(m.hub.mailboxes, m.id)
}

// Wake returns a channel that is signaled when Take may have something to return.
func (m *Mailbox) Wake() <-chan struct{} { return m.wake }

// Len returns the number of queued messages.
func (m *Mailbox) Len() int {
	m.hub.consumerMu.Lock()
	defer m.hub.consumerMu.Unlock()
	m.hub.mu.Lock()
	defer m.hub.mu.Unlock()
	return m.count
}

// takeBytes is a soft limit on the result of Take, which no longer counts against the budget.
const takeBytes = 16 << 10

// Take dequeues the oldest messages and appends them to dst. An error means that later messages were lost, and the client must be
// disconnected.
func (m *Mailbox) Take(dst []Delivery) ([]Delivery, error) {
	m.hub.consumerMu.Lock()
	defer m.hub.consumerMu.Unlock()
	m.hub.mu.Lock()
	defer m.hub.mu.Unlock()
	for before := m.bytes; len(m.queue) > 0 && before-m.bytes < takeBytes; {
		if d := m.popLocked(); d.Subscription == nil || !d.Subscription.isCancelled {
			dst = append(dst, d)
		}
	}
	if len(m.queue) == 0 {
		return dst, m.err
	}
	m.Signal()
	return dst, nil
}

// enqueueLocked queues a message. s and t may be nil. While the budget is exceeded, it fails the mailbox with the largest backlog,
// which may be m.
func (m *Mailbox) enqueueLocked(l *link, s *Subscription, t *Tracker) {
	if m.err != nil {
		return
	}
	h := m.hub
	if l.refs++; l.refs == 1 {
		h.queued.used += l.bytes
	}
	m.bytes += runBytes + l.bytes
	if !m.extendLocked(l, s, t) {
		h.queued.used += runBytes
		m.queue = append(m.queue, run{l, l, s, t})
	}
	if m.count++; m.count == 1 {
		m.Signal()
	}
	for h.queued.used > h.queued.limit {
		slowest := m
		for _, other := range h.mailboxes {
			if other.bytes > slowest.bytes {
				slowest = other
			}
		}
		slowest.dropLocked()
		slowest.failLocked(errTooSlow)
	}
}

// extendLocked adds a message to the last run, and reports whether it could.
func (m *Mailbox) extendLocked(l *link, s *Subscription, t *Tracker) bool {
	if len(m.queue) == 0 {
		return false
	}
	r := &m.queue[len(m.queue)-1]
	if r.subscription != s || r.tracker != t || r.last.next != nil && r.last.next != l {
		return false
	}
	if r.last.runs++; r.last.runs == 1 {
		m.hub.queued.used += linkBytes
	}
	r.last.next = l
	r.last = l
	return true
}

func (m *Mailbox) popLocked() Delivery {
	h, r := m.hub, &m.queue[0]
	l, d := r.first, Delivery{r.first.Message, r.subscription, r.tracker}
	if l == r.last {
		h.queued.used -= runBytes
		if m.queue[0], m.queue = (run{}), m.queue[1:]; len(m.queue) == 0 {
			m.queue = nil
		}
	} else if r.first, l.runs = l.next, l.runs-1; l.runs == 0 {
		h.queued.used -= linkBytes
		l.next = nil
	}
	if l.refs--; l.refs == 0 {
		h.queued.used -= l.bytes
	}
	m.count--
	m.bytes -= runBytes + l.bytes
	return d
}

func (m *Mailbox) dropLocked() {
	for len(m.queue) > 0 {
		m.popLocked()
	}
}

func (m *Mailbox) failLocked(err error) {
	m.err = err
	m.Signal()
}

// Signal signals the Wake channel. Any goroutine may call it.
func (m *Mailbox) Signal() { async.Signal(m.wake) }

// invalidation returns a message that invalidates keys, or all keys if keys is nil.
func invalidation(keys []string) *link {
	m := &Message{Keys: keys, bytes: messageBytes}
	for _, key := range keys {
		m.bytes += keyBytes + int64(len(key))
	}
	return &link{Message: m}
}
