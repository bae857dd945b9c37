package pubsub

import "errors"

// Why a mailbox ends.
var (
	errSkipped = errors.New("this node installed a snapshot and missed the messages published before the snapshot")
	errTooSlow = errors.New("queued messages exceed a quarter of limits.subscribed_bytes, and this client has the largest backlog")
)

// Mailbox queues the messages for one connection. One goroutine calls its methods.
type Mailbox struct {
	hub  *Hub
	id   int64
	wake chan struct{}

	// Guarded by the lock of the hub:
	queue []run
	count int   // of the messages in queue
	bytes int64 // of queue, as if nothing were shared
	err   error // why it takes no more messages
}

// Message is a published message or an invalidation. Mailboxes share it, so it must not be changed.
type Message struct {
	Channel string
	Text    []byte
	Keys    []string // of an invalidation; nil = all keys

	bytes   int64
	holders int // the queues that have it; guarded by the lock of the hub
}

// Delivery is a message in a mailbox, with the reason why it is there. Without a subscription and a tracker, it is an invalidation that
// another connection has forwarded.
type Delivery struct {
	*Message
	Subscription *Subscription
	Tracker      *Tracker
}

// run is some consecutive deliveries of a mailbox that have the same reason. Mailboxes share the links between its messages, so a burst
// on one channel takes the same memory however many clients wait for it.
type run struct {
	first, last  *link
	subscription *Subscription
	tracker      *Tracker
}

// link is a message on its way to the clients of one channel, pattern, key or prefix.
type link struct {
	*Message
	next *link // nil unless a run has both, so that it keeps no message in memory that is not counted
	runs int   // that have both
}

// How the memory of queues is counted.
const (
	messageBytes = 96
	keyBytes     = 16
	runBytes     = 48
	linkBytes    = 24
)

// NewMailbox returns an empty mailbox for the client with an id. It has to be closed.
func (h *Hub) NewMailbox(id int64) *Mailbox {
	m := &Mailbox{hub: h, id: id, wake: make(chan struct{}, 1)}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mailboxes[id] = m
	return m
}

// HasMailbox reports whether the client with an id has a mailbox.
func (h *Hub) HasMailbox(id int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mailboxes[id] != nil
}

// Forward passes an invalidation on to the client with an id, and reports whether that client has a mailbox.
func (h *Hub) Forward(id int64, keys []string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	m := h.mailboxes[id]
	if m != nil {
		m.postLocked(invalidation(keys), nil, nil)
	}
	return m != nil
}

// Close drops the messages. The subscriptions and the tracker of the mailbox have to be ended first.
func (m *Mailbox) Close() {
	m.hub.mu.Lock()
	defer m.hub.mu.Unlock()
	m.dropLocked()
	delete(m.hub.mailboxes, m.id)
}

// Wake delivers when Take may have something to return.
func (m *Mailbox) Wake() <-chan struct{} { return m.wake }

// Len returns how many messages wait.
func (m *Mailbox) Len() int {
	m.hub.taking.Lock()
	defer m.hub.taking.Unlock()
	m.hub.mu.Lock()
	defer m.hub.mu.Unlock()
	return m.count
}

// takeBytes bounds what one call of Take returns, apart from its last message. Those messages no longer count against the budget.
const takeBytes = 16 << 10

// Take removes the oldest messages and appends them to dst. An error says that the mailbox has missed messages after these, so the
// client has to be disconnected.
func (m *Mailbox) Take(dst []Delivery) ([]Delivery, error) {
	m.hub.taking.Lock()
	defer m.hub.taking.Unlock()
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

// postLocked queues a message for a subscription, a tracker or neither. If the queues are full, it ends the mailboxes that lag most,
// which may include m.
func (m *Mailbox) postLocked(l *link, s *Subscription, t *Tracker) {
	if m.err != nil {
		return
	}
	h := m.hub
	if l.holders++; l.holders == 1 {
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
		slowest.endLocked(errTooSlow)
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
	if l.holders--; l.holders == 0 {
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

func (m *Mailbox) endLocked(err error) {
	m.err = err
	m.Signal()
}

// Signal makes Wake deliver. Any goroutine may call it.
func (m *Mailbox) Signal() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// invalidation returns the message that these keys have changed; nil = all.
func invalidation(keys []string) *link {
	m := &Message{Keys: keys, bytes: messageBytes}
	for _, key := range keys {
		m.bytes += keyBytes + int64(len(key))
	}
	return &link{Message: m}
}
