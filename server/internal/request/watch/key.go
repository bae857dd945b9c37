package watch

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// KeyWatch detects that a group has stored an idempotency key, so that a waiting retry can end.
//
// The local replica reports its keys through the [Hook], so a watch normally needs no read until its
// key is stored. Only without such a replica does it look up the key once per election timeout.
type KeyWatch struct {
	hub    *Hub
	group  *node.Group
	id     [16]byte
	lookUp func() (isStored bool, err error)

	timer *time.Timer
	// isStale is set if the key may have been stored since the last successful lookup.
	isStale atomic.Bool
}

// WatchKey starts to watch for a key, whose idempotency.Key.Canonical is id. It misses a key that is
// already stored, so the caller must look it up afterward. The caller must close the watch.
func (h *Hub) WatchKey(g *node.Group, id [16]byte, lookUp func() (bool, error)) *KeyWatch {
	w := &KeyWatch{hub: h, group: g, id: id, lookUp: lookUp}
	w.timer = time.NewTimer(h.options.ElectionTimeout)

	h.keys.Lock()
	defer h.keys.Unlock()
	h.keys.byID[id] = append(h.keys.byID[id], w)
	return w
}

// Ready returns a channel after whose signal the caller must call IsStored. It is nil if w is.
func (w *KeyWatch) Ready() <-chan time.Time {
	if w == nil {
		return nil
	}
	return w.timer.C
}

// IsStored reports whether the key is stored. A lookup that fails, for example during an election,
// is repeated at the next signal.
func (w *KeyWatch) IsStored() bool {
	w.timer.Reset(w.hub.options.ElectionTimeout) // first, so that it cannot delay a later invalidation
	isStale := w.isStale.Swap(false)
	if !isStale && private.Of(w.group).Replica() != nil {
		return false
	}

	isStored, err := w.lookUp()
	if err != nil {
		w.isStale.Store(true)
	}
	return isStored
}

// Close ends the watch.
func (w *KeyWatch) Close() {
	keys := &w.hub.keys
	keys.Lock()
	defer keys.Unlock()
	keys.byID[w.id] = slices.DeleteFunc(keys.byID[w.id], func(other *KeyWatch) bool { return other == w })
	if len(keys.byID[w.id]) == 0 {
		delete(keys.byID, w.id)
	}
}

// AfterKey signals the watches of a key that the group has stored.
func (h *Hook) AfterKey(id [16]byte) {
	h.hub.keys.Lock()
	defer h.hub.keys.Unlock()
	h.invalidateKeyWatches(h.hub.keys.byID[id])
}

// invalidateAllKeys signals all key watches of the group.
func (h *Hook) invalidateAllKeys() {
	h.hub.keys.Lock()
	defer h.hub.keys.Unlock()
	for _, watches := range h.hub.keys.byID {
		h.invalidateKeyWatches(watches)
	}
}

func (h *Hook) invalidateKeyWatches(watches []*KeyWatch) {
	for _, w := range watches {
		if w.group.ID() == h.group {
			w.isStale.Store(true)
			w.timer.Reset(0)
		}
	}
}
