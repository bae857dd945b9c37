package pubsub

import (
	"maps"
	"slices"
	"strings"
)

// Tracker holds the keys that a client may have cached, or the key prefixes that it tracks. It is not safe for concurrent use.
//
// A key is tracked from when the state machine reads it for the client (see expectation.go) until it next changes. As in Redis,
// keys are identified by name only, so a change in another database or group causes a spurious invalidation.
type Tracker struct {
	mailbox *Mailbox

	// Guarded by hub.mu:
	keys     set[string]
	prefixes set[string]
	expected map[string]*expectation // by the encoded command
}

// NewTracker returns an empty tracker. The caller must close it.
func (m *Mailbox) NewTracker() *Tracker {
	t := &Tracker{mailbox: m, keys: set[string]{}, prefixes: set[string]{}, expected: map[string]*expectation{}}
	m.hub.mu.Lock()
	defer m.hub.mu.Unlock()
	m.hub.trackers[t] = struct{}{}
	return t
}

// AddPrefixes tracks all keys with the given prefixes, which must be new to the tracker. Errors wrap statemachine.ErrWatchLimit.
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
	h.updateTrackedLocked()
	return nil
}

// Prefixes returns the sorted prefixes.
func (t *Tracker) Prefixes() []string {
	return slices.Sorted(maps.Keys(t.prefixes)) // only this goroutine changes them
}

// IsInUse reports whether the tracker has any keys, prefixes or expectations.
func (t *Tracker) IsInUse() bool {
	h := t.mailbox.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(t.keys)+len(t.prefixes)+len(t.expected) > 0
}

// Flush invalidates the client's entire cache.
func (t *Tracker) Flush() {
	t.untrackAll()
	h := t.mailbox.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	t.enqueueLocked(invalidation(nil))
}

// Close removes the tracker.
func (t *Tracker) Close() {
	h := t.mailbox.hub
	h.mu.Lock()
	t.clearExpectedLocked()
	h.mu.Unlock()
	t.untrackAll()
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.trackers, t)
	for prefix := range t.prefixes {
		remove(h.prefixes, prefix, t)
		h.subscribed.used -= bytesOf(prefix)
	}
	h.updateTrackedLocked()
}

// untrackBatchSize limits the keys removed per lock acquisition, to avoid stalling the apply stage.
const untrackBatchSize = 1000

// untrackAll removes all keys. The tracker must have no expectations.
func (t *Tracker) untrackAll() {
	for t.untrackBatch() {
	}
}

// untrackBatch removes a batch of keys, and reports whether any remain.
func (t *Tracker) untrackBatch() bool {
	h := t.mailbox.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	left := max(0, len(t.keys)-untrackBatchSize)
	for key := range t.keys {
		if t.untrackLocked(key); len(t.keys) == left {
			break
		}
	}
	if left == 0 {
		t.keys = set[string]{} // maps do not shrink
	}
	h.updateTrackedLocked()
	return left > 0
}

func (t *Tracker) enqueueLocked(m *link) { t.mailbox.enqueueLocked(m, nil, t) }

// trackLocked adds a key. If the budget is exceeded, it evicts arbitrary keys of any tracker by invalidating them.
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

func (t *Tracker) untrackLocked(key string) {
	h := t.mailbox.hub
	delete(t.keys, key)
	remove(h.keys, key, t)
	h.tracked.used -= bytesOf(key)
}

// invalidateLocked notifies the trackers of a changed key. cause holds the expectations that match the current command.
func (h *Hub) invalidateLocked(key string, cause []*expectation) {
	var m *link
	for t := range h.keys[key] {
		if t.suppressLocked(cause) {
			continue // keep tracking: the command may have read the key after the change, or been rolled back
		}
		if t.untrackLocked(key); m == nil {
			m = invalidation([]string{strings.Clone(key)})
		}
		t.enqueueLocked(m)
	}
}

// broadcastLocked sends one invalidation per matching prefix. keys must be sorted.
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
			if !t.suppressLocked(cause) {
				t.enqueueLocked(m)
			}
		}
	}
}

func (h *Hub) invalidateAllLocked() {
	m := invalidation(nil)
	for t := range h.trackers {
		t.keys = set[string]{}
		t.enqueueLocked(m)
	}
	h.keys, h.tracked.used = map[string]set[*Tracker]{}, 0
	h.updateTrackedLocked()
}

func (h *Hub) updateTrackedLocked() {
	h.isTracked.Store(len(h.keys)+len(h.prefixes)+len(h.expected) > 0)
}
