package server

import (
	"log/slog"
	"strings"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/statemachine"
)

// logSnapshotCosts logs which fields of the state slow down snapshots: once for all groups, and again when a group falls back to blocking
// snapshots.
func (s *Server) logSnapshotCosts(group uint64, machine statemachine.Machine) {
	m, ok := machine.(typed.Machine)
	if !ok || m.Freezer() == nil {
		return
	}
	log := s.backend.Logger
	s.logReferencesOnce.Do(func() { logReferences(log, m.Freezer()) })
	m.Freezer().OnDisable = func(field, reason, remedy string) {
		log.Warn("falling back to blocking snapshots: apply pauses while a snapshot is written, on one member at a time",
			"group", group, "field", field, "reason", reason, "remedy", remedy)
	}
}

func logReferences(log *slog.Logger, f *value.Freezer) {
	inElements, outside := f.References()
	if len(inElements) > 0 {
		log.Info("writes may be slower during snapshots: Map elements contain references or have marshal methods, so "+
			"each write first encodes the elements that it accesses", "fields", strings.Join(inElements, " "))
	}
	if len(outside) > 0 {
		log.Info("state fields outside Maps contain references or have marshal methods: apply pauses while a snapshot encodes these "+
			"fields, or for the entire snapshot if they grow large", "fields", strings.Join(outside, " "))
	}
}

// warnOfLargeUndoLog logs the first atomic write of a group that copies much memory.
func (s *Server) warnOfLargeUndoLog(group uint64, machine statemachine.Machine) {
	if m, ok := machine.(typed.Machine); ok {
		m.OnLargeUndoLog(func(command string, bytes int) {
			s.backend.Logger.Warn("an atomic write is slow, because it copies large slices or maps; loop with Scan, or store their contents in a Map",
				"group", group, "command", command, "bytes", bytes)
		})
	}
}
