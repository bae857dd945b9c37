package node

import "github.com/connectraft/connect/internal/raft/drive"

// extraSessionsLocked returns whether the other members have announced that they can keep more than 4,096 sessions of a group.
// isDue marks the connected members whose announcement, if they send one, should have arrived.
func (p *peerCommands) extraSessionsLocked(members []uint64, isDue map[uint64]bool) drive.Support {
	if len(p.node.options.Commands) == 0 { // such nodes announce nothing
		return drive.Unsupported
	}
	support := drive.Supported
	for _, id := range members {
		switch a, hasAnnounced := p.mu.announced[id]; {
		case a.extraSessions:
		case hasAnnounced || isDue[id]:
			return drive.Unsupported
		default:
			support = drive.Unannounced
		}
	}
	return support
}
