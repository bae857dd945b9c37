package drive

import (
	"maps"
	"sync/atomic"
)

// PeerResponses has the newest answer of each peer. Any goroutine may add one.
type PeerResponses[T any] struct {
	all atomic.Pointer[map[uint64]T] // replaced as a whole
}

// Get returns the responses by peer. The caller must not modify the map.
func (a *PeerResponses[T]) Get() map[uint64]T {
	if all := a.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Add stores the answer of a peer. It replaces an earlier one only if better says so.
func (a *PeerResponses[T]) Add(peer uint64, answer T, better func(before T) bool) {
	for {
		all := a.all.Load()
		next := map[uint64]T{}
		if all != nil {
			next = maps.Clone(*all)
		}
		if before, ok := next[peer]; ok && !better(before) {
			return
		}
		next[peer] = answer
		if a.all.CompareAndSwap(all, &next) {
			return
		}
	}
}

func (a *PeerResponses[T]) clear() { a.all.Store(nil) }
