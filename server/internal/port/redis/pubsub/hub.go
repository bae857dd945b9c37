// Package pubsub carries what a state machine announces to the clients of its node: messages on channels, and changes of keys. See
// server.Publisher and server.Invalidator.
//
//	apply stage ── Source ──┬── subscriptions ──┬── Mailbox ── the goroutine of a connection
//	source.go               └── trackers ───────┘   mailbox.go
//
// Every node applies every command, so every node serves its own clients, and nothing here is replicated. The apply stage only appends
// to queues in memory. When they are full, the client that lags most loses its mailbox. To count the subscriptions of all
// nodes, one node asks the others; see [Census].
//
// A node that is partitioned applies nothing, and so announces nothing. A connection finds that out by following [ProbeQuery].
package pubsub

import (
	"sync"
	"sync/atomic"
)

// Hub has the subscriptions and the trackers of one server.
type Hub struct {
	hasChannels, hasChanges atomic.Bool // what the machines of the service announce

	// The apply stages take no lock while these are false.
	isSubscribed atomic.Bool // there is a subscription
	isTracked    atomic.Bool // there is a tracked key, a prefix or an expected command

	// taking is locked before mu by a connection that looks for messages, so that an apply stage waits for one of them at most. Otherwise
	// it would wait after each message of a burst for all the connections that the message has woken.
	taking sync.Mutex

	// scanning has a token while a census looks at all names. So a flood of them takes one processor, and leaves mu to the apply stages.
	scanning chan struct{}

	// mu guards the rest, and all mailboxes, subscriptions and trackers. It is never held across I/O.
	mu        sync.Mutex
	mailboxes map[int64]*Mailbox // by the id of the client
	queued    budget             // the messages in the mailboxes

	topics     map[scope]map[string]set[*Subscription] // by channel or pattern
	subscribed budget                                  // the subscriptions and the prefixes
	wildBytes  int                                     // of the distinct patterns; see wildBytesMax

	trackers set[*Tracker]
	keys     map[string]set[*Tracker]
	prefixes map[string]set[*Tracker]
	expected map[string]set[*expectation] // by the encoded command
	tracked  budget                       // the keys
}

// budget counts bytes of memory.
type budget struct{ used, limit int64 }

// entryBytes is the memory of a subscription, a prefix or a tracked key, besides its name.
const entryBytes = 384

// New makes a hub that uses about so many bytes at most.
func New(bytes int64) *Hub {
	return &Hub{scanning: make(chan struct{}, 1), mailboxes: map[int64]*Mailbox{}, topics: map[scope]map[string]set[*Subscription]{},
		trackers: set[*Tracker]{}, keys: map[string]set[*Tracker]{}, prefixes: map[string]set[*Tracker]{},
		expected: map[string]set[*expectation]{},
		queued:   budget{limit: bytes / 4}, subscribed: budget{limit: bytes / 4}, tracked: budget{limit: bytes / 2}}
}

// HasChannels reports whether the service publishes. That is known once its first machine is made.
func (h *Hub) HasChannels() bool { return h.hasChannels.Load() }

// HasChanges reports whether the service announces the changes of its keys. That is known once its first machine is made.
func (h *Hub) HasChanges() bool { return h.hasChanges.Load() }

// Stats are the figures of a Hub.
type Stats struct {
	Names          [Shard + 1]int // distinct channels or patterns, by Kind
	Trackers       int
	Keys, Prefixes int // distinct ones
	KeysOfTrackers int // a key counts once for each tracker
	Bytes          int64
}

// Stats returns the present figures.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := Stats{Trackers: len(h.trackers), Keys: len(h.keys), Prefixes: len(h.prefixes),
		Bytes: h.queued.used + h.subscribed.used + h.tracked.used}
	for scope, names := range h.topics {
		s.Names[scope.kind] += len(names)
	}
	for t := range h.trackers {
		s.KeysOfTrackers += len(t.keys)
	}
	return s
}

// skip tells the clients of a group that its state has changed in ways that were not announced.
func (h *Hub) skip(group uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, kind := range [...]Kind{Channel, Pattern, Shard} {
		for _, subscriptions := range h.topics[scope{group, kind}] {
			for s := range subscriptions {
				s.mailbox.endLocked(errSkipped)
			}
		}
	}
	h.invalidateAllLocked()
}

type set[T comparable] map[T]struct{}

// insert adds a member to the set with a name.
func insert[T comparable](sets map[string]set[T], name string, member T) {
	if sets[name] == nil {
		sets[name] = set[T]{}
	}
	sets[name][member] = struct{}{}
}

// remove removes a member from the set with a name, and the set if that was its last member.
func remove[T comparable](sets map[string]set[T], name string, member T) {
	if delete(sets[name], member); len(sets[name]) == 0 {
		delete(sets, name)
	}
}
