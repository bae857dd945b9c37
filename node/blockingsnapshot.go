package node

import (
	"github.com/connectraft/connect/internal/raft/drive"
)

// SendPermitMessage sends a peer a message that coordinates blocking snapshots. Messages may be lost, and
// earlier releases ignore them.
func (s groupEnvironment) SendPermitMessage(to uint64, note drive.PermitMessage) {
	if err := s.node.control.notify(to, s.id, controlRequest{Op: opPermit, Permit: &note}); err != nil {
		s.log.Debug("failed to send snapshot permit message", "to", to, "error", err)
	}
}

// BlockedBySnapshot reports whether this node's state machine is paused to write a snapshot. While paused, it
// applies no commands and serves no reads, so [AtLeast] and Stale(0) reads are faster on another node.
func (g privateGroup) BlockedBySnapshot() bool { return g.drive.BlockedBySnapshotFor() != 0 }
