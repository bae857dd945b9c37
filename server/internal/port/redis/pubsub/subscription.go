package pubsub

import (
	"bytes"
	"fmt"
	"iter"
	"strings"

	"github.com/connectraft/connect/statemachine"
)

// Kind is the type of a subscription.
type Kind uint8

// Subscription types.
const (
	Channel Kind = iota
	Pattern      // a glob over channel names; see Matches
	Shard        // a channel in a separate namespace, which patterns do not match
)

// scope is a channel namespace. Each group has its own, because messages are ordered only within a group.
type scope struct {
	group uint64
	kind  Kind
}

// Subscription subscribes one connection to one channel or pattern.
type Subscription struct {
	Kind Kind
	Name string

	group       uint64
	mailbox     *Mailbox
	isCancelled bool // guarded by hub.mu
}

// Subscribe subscribes to all names or none. The names must be distinct. The subscriptions receive the messages that this node
// applies from now on. Errors wrap statemachine.ErrWatchLimit.
func (m *Mailbox) Subscribe(group uint64, kind Kind, names []string) ([]*Subscription, error) {
	h := m.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	scope, wildcardBytes := scope{group, kind}, h.wildcardBytes
	for _, name := range names {
		wildcardBytes += h.wildcardBytesLocked(scope, name)
	}
	if wildcardBytes > wildcardBytesMax {
		return nil, fmt.Errorf("%w: subscribed patterns would exceed %d bytes in total (counting each pattern from its first * or [)",
			statemachine.ErrWatchLimit, wildcardBytesMax)
	}
	if err := h.admitLocked(names); err != nil {
		return nil, err
	}
	h.wildcardBytes = wildcardBytes
	added := make([]*Subscription, len(names))
	for i, name := range names {
		if h.topics[scope] == nil {
			h.topics[scope] = map[string]set[*Subscription]{}
		}
		added[i] = &Subscription{Kind: kind, Name: name, group: group, mailbox: m}
		insert(h.topics[scope], name, added[i])
	}
	h.isSubscribed.Store(len(h.topics) > 0)
	return added, nil
}

// wildcardBytesMax bounds the cost of matching a message in the apply stage. In the worst case, each byte of the channel name is
// compared with every pattern byte after the first * or [.
const wildcardBytesMax = 256 << 10

// wildcardBytesLocked returns the cost of a pattern against wildcardBytesMax, or 0 if it is already subscribed.
func (h *Hub) wildcardBytesLocked(s scope, name string) int {
	if s.kind != Pattern || h.topics[s][name] != nil {
		return 0
	}
	if first := strings.IndexAny(name, "*["); first >= 0 {
		return len(name) - first
	}
	return 0
}

// admitLocked reserves the memory of subscriptions or prefixes.
func (h *Hub) admitLocked(names []string) error {
	size := int64(0)
	for _, name := range names {
		size += bytesOf(name)
	}
	if h.subscribed.used+size > h.subscribed.limit {
		return fmt.Errorf("%w: subscribed channels, patterns and prefixes would exceed a quarter of limits.subscribed_bytes (%d bytes)",
			statemachine.ErrWatchLimit, h.subscribed.limit)
	}
	h.subscribed.used += size
	return nil
}

func bytesOf(name string) int64 { return entryBytes + int64(len(name)) }

// Cancel removes the subscription. Take skips its queued messages.
func (s *Subscription) Cancel() {
	h, scope := s.mailbox.hub, scope{s.group, s.Kind}
	h.mu.Lock()
	defer h.mu.Unlock()
	s.isCancelled = true
	h.subscribed.used -= bytesOf(s.Name)
	if remove(h.topics[scope], s.Name, s); len(h.topics[scope]) == 0 {
		delete(h.topics, scope)
	}
	h.wildcardBytes -= h.wildcardBytesLocked(scope, s.Name)
	h.isSubscribed.Store(len(h.topics) > 0)
}

// Receivers returns how many subscriptions would get a message on a channel now. kind is Channel or Shard.
func (h *Hub) Receivers(group uint64, kind Kind, channel []byte) (count int) {
	if !h.isSubscribed.Load() {
		return 0
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for subscriptions := range h.receiversLocked(group, kind, string(channel)) {
		count += len(subscriptions)
	}
	return count
}

func (h *Hub) publish(group uint64, kind Kind, channel string, text []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var m *Message
	for subscriptions := range h.receiversLocked(group, kind, channel) {
		if m == nil {
			m = &Message{Channel: channel, Text: bytes.Clone(text), bytes: int64(messageBytes + len(channel) + len(text))}
		}
		l := &link{Message: m}
		for s := range subscriptions {
			s.mailbox.enqueueLocked(l, s, nil)
		}
	}
}

// receiversLocked yields the subscriptions of a channel, if it has any, and then those of each pattern that matches it.
func (h *Hub) receiversLocked(group uint64, kind Kind, channel string) iter.Seq[set[*Subscription]] {
	return func(yield func(set[*Subscription]) bool) {
		if direct := h.topics[scope{group, kind}][channel]; direct != nil && !yield(direct) || kind == Shard {
			return
		}
		for pattern, subscriptions := range h.topics[scope{group, Pattern}] {
			if Matches(pattern, channel) && !yield(subscriptions) {
				return
			}
		}
	}
}
