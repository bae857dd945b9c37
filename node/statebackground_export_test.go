package node

import "github.com/connectraft/connect/internal/engine/raft/drive"

// PersistedIndex returns the index of the last commit of the group's on-disk state.
func PersistedIndex(g *Group) uint64 { return g.drive.Applier.PersistedIndex() }

// CommittedInBackground reports whether the last periodic commit ran in the background. The node must be closed, and have no
// memory limit.
func CommittedInBackground(g *Group) bool {
	return g.drive.DiskState.(drive.BackgroundStore).CommitScale() > 1
}
