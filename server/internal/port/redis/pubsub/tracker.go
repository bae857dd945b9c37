package pubsub

import (
	"maps"
	"slices"
	"strings"
)

// Tracker has the keys that one client may have cached, or the prefixes of the keys that it wants to hear of. One goroutine calls its
// methods.
//
// A key is tracked when the state machine reads it for a command of the client (see expectation.go), and until its next change. Like
// Redis, a tracker knows keys by their names alone: a change in another database or group causes a needless invalidation.
type Tracker struct {
	mailbox *Mailbox

	// Guarded by the lock of the hub:
	keys     set[string]
	prefixes set[string]
	expected map[string]*expectation // by the encoded command
}

// NewTracker returns a tracker without keys and prefixes. It has to be closed.
func (m *Mailbox) NewTracker() *Tracker {
	t := &Tracker{mailbox: m, keys: set[string]{}, prefixes: set[string]{}, expected: map[string]*expectation{}}
	m.hub.mu.Lock()
	defer m.hub.mu.Unlock()
	m.hub.trackers[t] = struct{}{}
	return t
}

// AddPrefixes makes the tracker hear of every key that begins with one of these, which it does not have yet. The error wraps
// statemachine.ErrWatchLimit.
func (t *Tracker) AddPrefixes(prefixes []string) error {
	h := t.mailbox.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.admitLocked(prefixes); err != nil {
		return err
	}
	for _, prefix := range prefixes {
		t.prefixes[prefix] = struct{}{}
		insert(h.prefixes, prefix, t)
	}
	h.noteTrackedLocked()
	return nil
}

// Prefixes returns the prefixes in their order.
func (t *Tracker) Prefixes() []string {
	return slices.Sorted(maps.Keys(t.prefixes)) // only this goroutine changes them
}

// IsInUse reports whether a change of a key could concern the tracker.
func (t *Tracker) IsInUse() bool {
	h := t.mailbox.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(t.keys)+len(t.prefixes)+len(t.expected) > 0
}

// Flush tells the client to drop all keys.
func (t *Tracker) Flush() {
	t.forgetKeys()
	h := t.mailbox.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	t.postLocked(invalidation(nil))
}

// Close removes the tracker.
func (t *Tracker) Close() {
	h := t.mailbox.hub
	h.mu.Lock()
	t.forgetExpectedLocked()
	h.mu.Unlock()
	t.forgetKeys()
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.trackers, t)
	for prefix := range t.prefixes {
		remove(h.prefixes, prefix, t)
		h.subscribed.used -= bytesOf(prefix)
	}
	h.noteTrackedLocked()
}

// forgetKeysMax is how many keys are removed in one hold of the lock, for which an apply stage may be waiting.
const forgetKeysMax = 1000

// forgetKeys removes all keys. No command may be expected.
func (t *Tracker) forgetKeys() {
	for t.forgetSomeKeys() {
	}
}

// forgetSomeKeys reports whether keys are left.
func (t *Tracker) forgetSomeKeys() bool {
	h := t.mailbox.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	left := max(0, len(t.keys)-forgetKeysMax)
	for key := range t.keys {
		if t.forgetLocked(key); len(t.keys) == left {
			break
		}
	}
	if left == 0 {
		t.keys = set[string]{} // a map keeps its size
	}
	h.noteTrackedLocked()
	return left > 0
}

func (t *Tracker) postLocked(m *link) { t.mailbox.postLocked(m, nil, t) }

// trackLocked adds a key. To make room it invalidates other keys, of any tracker.
func (t *Tracker) trackLocked(key string) {
	if _, has := t.keys[key]; has {
		return
	}
	h := t.mailbox.hub
	key = strings.Clone(key)
	t.keys[key] = struct{}{}
	insert(h.keys, key, t)
	if h.tracked.used += bytesOf(key); h.tracked.used <= h.tracked.limit {
		return
	}
	for evicted := range h.keys {
		if h.invalidateLocked(evicted, nil); h.tracked.used <= h.tracked.limit {
			return
		}
	}
}

func (t *Tracker) forgetLocked(key string) {
	h := t.mailbox.hub
	delete(t.keys, key)
	remove(h.keys, key, t)
	h.tracked.used -= bytesOf(key)
}

// invalidateLocked tells the trackers of a key that it has changed. cause has the expectations of the command that has changed it.
func (h *Hub) invalidateLocked(key string, cause []*expectation) {
	var m *link
	for t := range h.keys[key] {
		if t.withholdsLocked(cause) {
			continue // the key stays tracked: the command may have read it after the change, or have been undone
		}
		if t.forgetLocked(key); m == nil {
			m = invalidation([]string{strings.Clone(key)})
		}
		t.postLocked(m)
	}
}

// broadcastLocked sends one message for each prefix that some of the keys, which are sorted, begin with.
func (h *Hub) broadcastLocked(keys []string, cause []*expectation) {
	if len(keys) == 0 {
		return
	}
	for prefix, trackers := range h.prefixes {
		first, _ := slices.BinarySearch(keys, prefix)
		end := first
		for end < len(keys) && strings.HasPrefix(keys[end], prefix) {
			end++
		}
		if end == first {
			continue
		}
		m := invalidation(slices.Clone(keys[first:end]))
		for t := range trackers {
			if !t.withholdsLocked(cause) {
				t.postLocked(m)
			}
		}
	}
}

func (h *Hub) invalidateAllLocked() {
	m := invalidation(nil)
	for t := range h.trackers {
		t.keys = set[string]{}
		t.postLocked(m)
	}
	h.keys, h.tracked.used = map[string]set[*Tracker]{}, 0
	h.noteTrackedLocked()
}

func (h *Hub) noteTrackedLocked() { h.isTracked.Store(len(h.keys)+len(h.prefixes)+len(h.expected) > 0) }
