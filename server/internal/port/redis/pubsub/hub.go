// Package pubsub delivers published messages and key invalidations from a state machine to the clients of its node. See
// server.Publisher and server.Invalidator.
//
// The apply stage reports events to a [Source], which matches them against subscriptions and trackers and appends them to each
// connection's [Mailbox]. It never waits for a client: when the memory budget is exhausted, the mailbox with the largest backlog
// fails.
//
// Every node applies every command and serves its own clients, so nothing here is replicated. Cluster-wide subscription counts
// require a [CountQuery]. A partitioned node delivers nothing; connections detect that by watching [ProbeQuery].
package pubsub

import (
	"sync"
	"sync/atomic"
)

// Hub manages the subscriptions and trackers of one server.
type Hub struct {
	hasChannels, hasChanges atomic.Bool // capabilities of the service

	// The apply stages take no lock while these are false.
	isSubscribed atomic.Bool // there is a subscription
	isTracked    atomic.Bool // there is a tracked key, a prefix or an expected command

	// consumerMu is acquired before mu by connections that poll for messages, so the apply stage contends with at most one of them.
	// Otherwise, during a burst, it would queue behind every connection woken by the previous message.
	consumerMu sync.Mutex

	// scanning is a semaphore that serializes full scans, so that a flood of them uses one CPU and does not monopolize mu.
	scanning chan struct{}

	// mu guards the rest, and all mailboxes, subscriptions and trackers. It is never held across I/O.
	mu        sync.Mutex
	mailboxes map[int64]*Mailbox // by client ID
	queued    budget             // the messages in the mailboxes

	topics        map[scope]map[string]set[*Subscription] // by channel or pattern
	subscribed    budget                                  // the subscriptions and the prefixes
	wildcardBytes int                                     // total for all distinct patterns; see wildcardBytesMax

	trackers set[*Tracker]
	keys     map[string]set[*Tracker]
	prefixes map[string]set[*Tracker]
	expected map[string]set[*expectation] // by the encoded command
	tracked  budget                       // the keys
}

type budget struct{ used, limit int64 }

// entryBytes is the size of a subscription, prefix or tracked key, excluding its name.
const entryBytes = 384

// New returns a hub with the given approximate memory limit.
func New(bytes int64) *Hub {
	return &Hub{scanning: make(chan struct{}, 1), mailboxes: map[int64]*Mailbox{}, topics: map[scope]map[string]set[*Subscription]{},
		trackers: set[*Tracker]{}, keys: map[string]set[*Tracker]{}, prefixes: map[string]set[*Tracker]{},
		expected: map[string]set[*expectation]{},
		queued:   budget{limit: bytes / 4}, subscribed: budget{limit: bytes / 4}, tracked: budget{limit: bytes / 2}}
}

// HasChannels reports whether the service publishes messages. It is valid after the first call to NewSource.
func (h *Hub) HasChannels() bool { return h.hasChannels.Load() }

// HasChanges reports whether the service reports key changes. It is valid after the first call to NewSource.
func (h *Hub) HasChanges() bool { return h.hasChanges.Load() }

// Stats holds the statistics of a Hub.
type Stats struct {
	Names          [Shard + 1]int // distinct channels or patterns, by Kind
	Trackers       int
	Keys, Prefixes int // distinct keys and prefixes
	TrackedItems   int // a key counts once for each tracker
	Bytes          int64
}

// Stats returns the current statistics.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := Stats{Trackers: len(h.trackers), Keys: len(h.keys), Prefixes: len(h.prefixes),
		Bytes: h.queued.used + h.subscribed.used + h.tracked.used}
	for scope, names := range h.topics {
		s.Names[scope.kind] += len(names)
	}
	for t := range h.trackers {
		s.TrackedItems += len(t.keys)
	}
	return s
}

// resetGroup disconnects a group's subscribers and invalidates all keys after a gap in its events.
func (h *Hub) resetGroup(group uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, kind := range [...]Kind{Channel, Pattern, Shard} {
		for _, subscriptions := range h.topics[scope{group, kind}] {
			for s := range subscriptions {
				s.mailbox.failLocked(errSkipped)
			}
		}
	}
	h.invalidateAllLocked()
}

type set[T comparable] map[T]struct{}

func insert[T comparable](sets map[string]set[T], name string, member T) {
	if sets[name] == nil {
		sets[name] = set[T]{}
	}
	sets[name][member] = struct{}{}
}

// remove removes member from the named set, and deletes the set if it becomes empty.
func remove[T comparable](sets map[string]set[T], name string, member T) {
	if delete(sets[name], member); len(sets[name]) == 0 {
		delete(sets, name)
	}
}
