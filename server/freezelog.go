package server

import (
	"log/slog"
	"strings"

	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/statemachine"
)

// logFreezes logs which fields of the state slow down snapshots: once for all groups, and again when a group falls back to blocking
// snapshots.
func (s *Server) logFreezes(group uint64, machine statemachine.Machine) {
	m, ok := machine.(interface{ Freezer() *value.Freezer })
	if !ok || m.Freezer() == nil {
		return
	}
	log := s.backend.Logger
	s.logReferencesOnce.Do(func() { logReferences(log, m.Freezer()) })
	m.Freezer().OnGiveUp = func(field, reason, remedy string) {
		log.Warn("from now on this node applies no commands while it writes a snapshot; members take turns",
			"group", group, "field", field, "reason", reason, "remedy", remedy)
	}
}

func logReferences(log *slog.Logger, f *value.Freezer) {
	inElements, outside := f.References()
	if len(inElements) > 0 {
		log.Info("elements of Maps have references or marshal methods: snapshots are written in the background, "+
			"and a write first encodes the elements that it looks at", "fields", strings.Join(inElements, " "))
	}
	if len(outside) > 0 {
		log.Info("fields outside Maps have references or marshal methods: commands wait while a snapshot encodes them, "+
			"and for the whole snapshot once they are large", "fields", strings.Join(outside, " "))
	}
}
