package statemachine

import "github.com/connectraft/connect/internal/state/footprint"

// While reads are followed, the Maps of a state report the looks of those reads and the changes of commands to package footprint.

// Tracker returns what knows the reads that cannot have changed, or nil if the state does not allow that. It is for package server.
func (m *machine) Tracker() *footprint.Tracker { return m.tracker }

// Index implements footprint.Map.
func (s stored) Index(t *footprint.Tracker) footprint.Link {
	m, _, _ := s.untyped()
	return mapLink{m, footprint.NewIndex(t)}
}

// mapLink is a Map of the state and its notes.
type mapLink struct {
	of    *mapState
	notes *footprint.Index
}

func (l mapLink) Attach() { l.of.notes, l.notes.Changes = l.notes, l.of.changes }

// IsAttached is false after the map was cleared, or was assigned another map or an earlier copy of itself.
func (l mapLink) IsAttached() bool {
	return l.of.notes == l.notes && l.of.changes == l.notes.Changes
}
