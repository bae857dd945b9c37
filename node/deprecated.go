package node

import (
	"context"
	"time"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/placement"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// These constants are former names, which go fix replaces.
const (
	// Deprecated: Use [DiskOK].
	//
	//go:fix inline
	DiskAmple = DiskOK

	// Deprecated: Use [DiskLow].
	//
	//go:fix inline
	DiskTight = DiskLow

	// Deprecated: Use [DiskSmallWritesOnly].
	//
	//go:fix inline
	DiskOnlySmall = DiskSmallWritesOnly

	// Deprecated: Use [DiskReadOnly].
	//
	//go:fix inline
	DiskNoCommands = DiskReadOnly

	// Deprecated: Use [SnapshotCreated].
	//
	//go:fix inline
	SnapshotCut = SnapshotCreated

	// Deprecated: Use [SnapshotDeferred].
	//
	//go:fix inline
	SnapshotPutOff = SnapshotDeferred

	// Deprecated: Use [CorruptionDetected].
	//
	//go:fix inline
	DamageFound = CorruptionDetected

	// Deprecated: Use [CorruptionRepaired].
	//
	//go:fix inline
	DamageMended = CorruptionRepaired

	// Deprecated: Use [DiskSpaceAvailable].
	//
	//go:fix inline
	DiskRoom = DiskSpaceAvailable

	// Deprecated: Use [DiskRecovered].
	//
	//go:fix inline
	DiskReturned = DiskRecovered

	// Deprecated: Use [ReplicasDiverged].
	//
	//go:fix inline
	ReplicasDiffer = ReplicasDiverged

	// Deprecated: Use [LogReset].
	//
	//go:fix inline
	LogRenewed = LogReset

	// Deprecated: Use [RetryNowhere].
	//
	//go:fix inline
	AskNobody = RetryNowhere

	// Deprecated: Use [RetryOnAnyNode].
	//
	//go:fix inline
	AskAnyone = RetryOnAnyNode

	// Deprecated: Use [RetryOnAnotherNode].
	//
	//go:fix inline
	AskAnother = RetryOnAnotherNode

	// Deprecated: Use [RetryOnLeader].
	//
	//go:fix inline
	AskLeader = RetryOnLeader
)

// Deprecated: Use [ErrRejoining].
var ErrNewDisk = ErrRejoining

// Deprecated: Use [Divergence].
//
//go:fix inline
type Difference = Divergence

// Deprecated: This is internal to Connect, and has no replacement.
type Program = CommandMismatch

// Deprecated: Use [Group.ChangeMembership].
//
//go:fix inline
func (g *Group) Change(ctx context.Context, c Change, progress func(ChangeProgress)) (Membership, error) {
	return g.ChangeMembership(ctx, c, progress)
}

// Deprecated: Use [Group.TransferLeadership].
//
//go:fix inline
func (g *Group) Transfer(ctx context.Context, to uint64) error { return g.TransferLeadership(ctx, to) }

// Deprecated: Use [Group.SnapshotTransfers].
//
//go:fix inline
func (g *Group) Transfers() []SnapshotTransfer { return g.SnapshotTransfers() }

// Deprecated: Use [Group.Divergences].
//
//go:fix inline
func (g *Group) Differences() (list []Divergence) { return g.Divergences() }

// Deprecated: This is internal to Connect, and has no replacement.
func (g *Group) StandsStill() bool { return private.Of(g).BlockedBySnapshot() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) EndedFiles() (dirs []string, bytes int64) { return private.Of(n).AbandonedFiles() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) KnownElsewhere(ctx context.Context, command string) []CommandMismatch {
	return private.Of(n).CommandMismatches(ctx, command)
}

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) KnowsPrograms() bool { return private.Of(n).PeerCommandsKnown() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) SnapshotsDenied() error { return private.Of(n).SnapshotDirError() }

// MeetsNamesake reports whether this node rejects its clients because of a conflict with another cluster.
//
// Deprecated: Use [Node.Cluster] and check [ClusterInfo.Conflict].
//
//go:fix inline
func (n *Node) MeetsNamesake() bool { return n.Cluster().Conflict != "" }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) Unconfirmed(command string) []uint64 {
	return private.Of(n).PeersWithoutCommand(command)
}

// Deprecated: Use [Node.StartErrors].
//
//go:fix inline
func (n *Node) Unstarted() map[uint64]error { return n.StartErrors() }

// Deprecated: Use [RetryTarget].
//
//go:fix inline
type Ask = RetryTarget

// Deprecated: This is internal to Connect, and has no replacement.
func (g *Group) OpenLog(index, term uint64) (*LogReader, error) {
	return private.Of(g).OpenLog(index, term)
}

// Deprecated: This is internal to Connect, and has no replacement.
func (g *Group) BlockedBySnapshot() bool { return private.Of(g).BlockedBySnapshot() }

// Deprecated: This is internal to Connect, and has no replacement.
func (g *Group) GoSession(session, sequence, acked uint64, command []byte) Call {
	return private.Of(g).GoSession("", session, sequence, acked, command)
}

// Deprecated: This is internal to Connect, and has no replacement.
func (c Call) WaitWhile(ctx context.Context, poll <-chan time.Time, isWanted func() bool) (Result, error) {
	return private.Of(c).WaitWhile(ctx, poll, isWanted)
}

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) KnownGroups() []uint64 { return private.Of(n).KnownGroups() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) ShardPlan() (voters []uint64, decision *placement.Decision) {
	return private.Of(n).ShardPlan()
}

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) Storage() (*wal.Log, *snap.Store) { return private.Of(n).Storage() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) LogDeleted() error { return private.Of(n).LogDeleted() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) SnapshotDirError() error { return private.Of(n).SnapshotDirError() }

// Deprecated: This is internal to Connect, and has no replacement.
func (g *Group) HasRemovedReplica() bool { return private.Of(g).HasRemovedReplica() }

// Deprecated: This is internal to Connect, and has no replacement.
type CommandMismatch = commandMismatch

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) CommandMismatches(ctx context.Context, command string) []CommandMismatch {
	return private.Of(n).CommandMismatches(ctx, command)
}

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) PeersWithoutCommand(command string) []uint64 {
	return private.Of(n).PeersWithoutCommand(command)
}

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) PeerCommandsKnown() bool { return private.Of(n).PeerCommandsKnown() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) Route(id uint64) *Group { return private.Of(n).ClientGroup(id) }

// Deprecated: This is internal to Connect, and has no replacement.
func (g *Group) Replica() *Group { return private.Of(g).Replica() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) CatalogError() error { return private.Of(n).CatalogError() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) ShardCatalog() *apply.Catalog { return private.Of(n).ShardCatalog() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) Decommission(ctx context.Context, member uint64, on bool) error {
	return private.Of(n).Decommission(ctx, member, on)
}

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) ShardsReady() (votesIn []uint64, err error) { return private.Of(n).ShardsReady() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) ShardMap() *placement.Map { return private.Of(n).ShardMap() }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) AvoidsLeading(member uint64) bool { return private.Of(n).AvoidsLeading(member) }

// Deprecated: This is internal to Connect, and has no replacement.
func (n *Node) AbandonedFiles() (dirs []string, bytes int64) { return private.Of(n).AbandonedFiles() }

// Deprecated: This is internal to Connect, and has no replacement.
func (g *Group) LeaderIsOverdue() bool { return private.Of(g).LeaderIsOverdue() }
