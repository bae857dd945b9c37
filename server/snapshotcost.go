package server

import (
	"log/slog"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// warnOfSlowSnapshot logs a blocking snapshot that began at start and has just ended, if it was slow and a field is responsible.
func (m *hookedMachine) warnOfSlowSnapshot(start time.Time) {
	log, hasField := m.slowSnapshotLog.Load().(*slog.Logger)
	took := time.Since(start)
	if !hasField || took <= time.Second {
		return
	}

	log = log.With("took", took)
	if m.Machine.(typed.Machine).Freezer().LacksMemory {
		log = log.With("hint", "a higher limits.memory would shorten the pause to a copy of the Go maps; see \"Memory\" in docs/deploy.md")
	}
	log.Warn("a blocking snapshot paused apply for over a second")
}

// logSnapshotCosts logs which fields of the state slow down snapshots: once for all groups, and again when a group falls back to blocking
// snapshots or takes a slow one.
func (s *Server) logSnapshotCosts(group uint64, hooked *hookedMachine) {
	m, ok := hooked.Machine.(typed.Machine)
	if !ok || m.Freezer() == nil {
		return
	}
	log := s.backend.Logger
	s.logReferencesOnce.Do(func() { logReferences(log, m.Freezer()) })
	m.Freezer().OnDisable = func(field, reason, remedy string) {
		log := log.With("group", group, "field", field, "reason", reason, "remedy", remedy)
		log.Warn("falling back to blocking snapshots: apply pauses while a snapshot is written, on one member at a time; " +
			"if only Go maps of plain values are too large, it pauses only to copy them")
		hooked.slowSnapshotLog.Store(log)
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
			s.backend.Logger.Warn("an atomic write is slow, because it copies large slices or maps; "+
				"loop with Scan over a Map, read fewer events of a Feed in one write, or store their contents in a Map",
				"group", group, "command", command, "bytes", bytes)
		})
	}
}
