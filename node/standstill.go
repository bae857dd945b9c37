package node

import (
	"github.com/connectraft/connect/internal/raft/drive"
)

// SendPermitMessage sends a peer a notice about a standstill: a snapshot during which a member applies nothing. Notices may be lost, and
// earlier releases ignore them.
func (s groupEnvironment) SendPermitMessage(to uint64, note drive.PermitMessage) {
	if err := s.node.control.notify(to, s.id, controlRequest{Op: opPermit, Permit: &note}); err != nil {
		s.log.Debug("notice of a snapshot not sent", "to", to, "error", err)
	}
}

// BlockedBySnapshot reports whether the state machine of this node is writing a snapshot and applies nothing. The node answers no
// reads from its own state meanwhile, so reads at [AtLeast], and at [Stale] for any age, are quicker on another node.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (g *Group) BlockedBySnapshot() bool { return g.drive.BlockedBySnapshotFor() != 0 }
