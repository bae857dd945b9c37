package node

import (
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
)

// TellCut sends a notice about a snapshot during which a member applies nothing. Notices may be lost, and nodes that do not
// know them ignore them.
func (s groupShell) TellCut(to uint64, note drive.CutNote) {
	if err := s.node.control.notify(to, s.id, controlRequest{Ask: askCut, Cut: &note}); err != nil {
		s.log.Debug("notice of a snapshot not sent", "to", to, "err", err)
	}
}

// StandsStill reports whether this node answers no reads from its own state for a while, because its state machine writes a
// snapshot and applies nothing. Reads at [AtLeast], and at [Stale] for any age, are quicker on another node then.
func (g *Group) StandsStill() bool { return g.drive.StandsStill() != 0 }

// SnapshotFigures is what the snapshots of a group cost on this node.
type SnapshotFigures struct {
	// SnapshotAge is how old the state in the newest snapshot is, in seconds. In a group that is idle it grows.
	SnapshotAge float64 `json:"snapshot_age_seconds"`
	// SnapshotTook is how many seconds the newest one took that this node has written, until it was on disk; 0 = it has
	// written none since its start.
	SnapshotTook float64 `json:"snapshot_took_seconds"`
	// Standstill is for how many seconds since its start the node has applied nothing because the state machine wrote snapshots.
	Standstill float64 `json:"standstill_seconds"`
}

// snapshotFigures returns the figures when the newest snapshot has a replicated time, in ns since 1970.
func (g *Group) snapshotFigures(newest int64) SnapshotFigures {
	s := g.drive.Standstills()
	f := SnapshotFigures{SnapshotTook: s.Took.Seconds(), Standstill: s.Total.Seconds()}
	if newest != 0 {
		f.SnapshotAge = max(0, time.Since(time.Unix(0, newest)).Seconds())
	}
	return f
}
