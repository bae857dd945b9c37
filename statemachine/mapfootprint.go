package statemachine

import (
	"cmp"

	"github.com/connectraft/connect/internal/typed/footprint"
)

// While reads are followed, the Maps of a state report the looks of those reads and the changes of commands to package footprint.

// Tracker returns what knows the reads that cannot have changed, or nil if the state does not allow that. It is for package server.
func (m *machine) Tracker() *footprint.Tracker { return m.tracker }

// report tells the notes of a change of a key. keys is how many the map had before.
func (m *Map[K, V]) report(key K, keys int) {
	m.notes.Changes++
	m.notes.Changed(key, m.count() != keys)
}

// Index implements footprint.Map.
func (s stored[K, V]) Index(t *footprint.Tracker) footprint.Link {
	return mapLink[K, V]{s.Map, footprint.NewIndex[K](t)}
}

// mapLink is a Map of the state and its notes.
type mapLink[K cmp.Ordered, V any] struct {
	of    *Map[K, V]
	notes *footprint.Index[K]
}

func (l mapLink[K, V]) Attach() { l.of.notes, l.notes.Changes = l.notes, l.of.changes }

// IsAttached is false after the map was cleared, or was assigned another map or an earlier copy of itself.
func (l mapLink[K, V]) IsAttached() bool {
	return l.of.notes == l.notes && l.of.changes == l.notes.Changes
}
