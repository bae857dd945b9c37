package node

import "context"

// Deprecated: Use [DiskOK].
//
//go:fix inline
const DiskAmple = DiskOK

// Deprecated: Use [DiskLow].
//
//go:fix inline
const DiskTight = DiskLow

// Deprecated: Use [DiskSmallWritesOnly].
//
//go:fix inline
const DiskOnlySmall = DiskSmallWritesOnly

// Deprecated: Use [DiskReadOnly].
//
//go:fix inline
const DiskNoCommands = DiskReadOnly

// Deprecated: Use [SnapshotCreated].
//
//go:fix inline
const SnapshotCut = SnapshotCreated

// Deprecated: Use [SnapshotDeferred].
//
//go:fix inline
const SnapshotPutOff = SnapshotDeferred

// Deprecated: Use [CorruptionDetected].
//
//go:fix inline
const DamageFound = CorruptionDetected

// Deprecated: Use [CorruptionRepaired].
//
//go:fix inline
const DamageMended = CorruptionRepaired

// Deprecated: Use [DiskSpaceAvailable].
//
//go:fix inline
const DiskRoom = DiskSpaceAvailable

// Deprecated: Use [DiskRecovered].
//
//go:fix inline
const DiskReturned = DiskRecovered

// Deprecated: Use [ReplicasDiverged].
//
//go:fix inline
const ReplicasDiffer = ReplicasDiverged

// Deprecated: Use [LogReset].
//
//go:fix inline
const LogRenewed = LogReset

// Deprecated: Use [ErrRejoining].
var ErrNewDisk = ErrRejoining

// Deprecated: Use [Divergence].
//
//go:fix inline
type Difference = Divergence

// Deprecated: Use [CommandMismatch].
//
//go:fix inline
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

// Deprecated: Use [Group.BlockedBySnapshot].
//
//go:fix inline
func (g *Group) StandsStill() bool { return g.BlockedBySnapshot() }

// Deprecated: Use [Node.AbandonedFiles].
//
//go:fix inline
func (n *Node) EndedFiles() (dirs []string, bytes int64) { return n.AbandonedFiles() }

// Deprecated: Use [Node.CommandMismatches].
//
//go:fix inline
func (n *Node) KnownElsewhere(ctx context.Context, command string) []CommandMismatch {
	return n.CommandMismatches(ctx, command)
}

// Deprecated: Use [Node.PeerCommandsKnown].
//
//go:fix inline
func (n *Node) KnowsPrograms() bool { return n.PeerCommandsKnown() }

// Deprecated: Use [Node.SnapshotDirError].
//
//go:fix inline
func (n *Node) SnapshotsDenied() error { return n.SnapshotDirError() }

// MeetsNamesake reports whether this node rejects its clients because of a conflict with another cluster.
//
// Deprecated: Use [Node.Cluster] and check [ClusterInfo.Conflict].
//
//go:fix inline
func (n *Node) MeetsNamesake() bool { return n.Cluster().Conflict != "" }

// Deprecated: Use [Node.PeersWithoutCommand].
//
//go:fix inline
func (n *Node) Unconfirmed(command string) []uint64 { return n.PeersWithoutCommand(command) }

// Deprecated: Use [Node.StartErrors].
//
//go:fix inline
func (n *Node) Unstarted() map[uint64]error { return n.StartErrors() }

// Deprecated: Use [RetryTarget].
//
//go:fix inline
type Ask = RetryTarget

// Deprecated: Use [RetryNowhere].
//
//go:fix inline
const AskNobody = RetryNowhere

// Deprecated: Use [RetryOnAnyNode].
//
//go:fix inline
const AskAnyone = RetryOnAnyNode

// Deprecated: Use [RetryOnAnotherNode].
//
//go:fix inline
const AskAnother = RetryOnAnotherNode

// Deprecated: Use [RetryOnLeader].
//
//go:fix inline
const AskLeader = RetryOnLeader
