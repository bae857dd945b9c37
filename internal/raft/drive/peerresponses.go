package drive

import (
	"maps"
	"sync/atomic"
)

// peerResponses has the newest answer of each peer. Any goroutine may add one.
type peerResponses[T any] struct {
	all atomic.Pointer[map[uint64]T] // replaced as a whole
}

func (a *peerResponses[T]) get() map[uint64]T {
	if all := a.all.Load(); all != nil {
		return *all
	}
	return nil
}

// add stores the answer of a peer. It replaces an earlier one only if better says so.
func (a *peerResponses[T]) add(peer uint64, answer T, better func(before T) bool) {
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

func (a *peerResponses[T]) clear() { a.all.Store(nil) }
