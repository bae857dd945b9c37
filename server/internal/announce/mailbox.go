package announce

import "errors"

// Why a mailbox ends.
var (
	errSkipped = errors.New("this node was restored from a snapshot, and has not seen the messages before it")
	errTooSlow = errors.New("the client lags most, and the messages that wait exceed a quarter of limits.subscribed_bytes")
)

// Mailbox queues the messages for one connection. One goroutine calls its methods.
type Mailbox struct {
	hub  *Hub
	id   int64
	wake chan struct{}

	// Guarded by the lock of the hub:
	queue []Delivery
	bytes int64 // of queue, as if no message were shared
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

// How the memory of queues is counted.
const (
	messageBytes  = 96
	keyBytes      = 16
	deliveryBytes = 48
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
		m.postLocked(Delivery{Message: invalidation(keys)})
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
	m.hub.mu.Lock()
	defer m.hub.mu.Unlock()
	return len(m.queue)
}

// takeBytes bounds what one call of Take returns, apart from its last message. Those messages no longer count against the budget.
const takeBytes = 16 << 10

// Take removes the oldest messages and appends them to dst. An error says that the mailbox has missed messages after these, so the
// client has to be disconnected.
func (m *Mailbox) Take(dst []Delivery) ([]Delivery, error) {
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

// postLocked queues a message. If the queues are full, it ends the mailboxes that lag most, which may include m.
func (m *Mailbox) postLocked(d Delivery) {
	if m.err != nil {
		return
	}
	h := m.hub
	if d.holders++; d.holders == 1 {
		h.queued.used += d.bytes
	}
	h.queued.used += deliveryBytes
	m.bytes += deliveryBytes + d.bytes
	if m.queue = append(m.queue, d); len(m.queue) == 1 {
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

func (m *Mailbox) popLocked() Delivery {
	d := m.queue[0]
	if m.queue[0], m.queue = (Delivery{}), m.queue[1:]; len(m.queue) == 0 {
		m.queue = nil
	}
	if d.holders--; d.holders == 0 {
		m.hub.queued.used -= d.bytes
	}
	m.hub.queued.used -= deliveryBytes
	m.bytes -= deliveryBytes + d.bytes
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
func invalidation(keys []string) *Message {
	m := &Message{Keys: keys, bytes: messageBytes}
	for _, key := range keys {
		m.bytes += keyBytes + int64(len(key))
	}
	return m
}
