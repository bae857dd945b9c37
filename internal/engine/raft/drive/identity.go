package drive

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// nodeLog is this node's WAL and its identity. All groups share the WAL, and therefore its replica ID.
//
// Invariant: a replica that may have lost a vote or an acknowledged entry is retired, and its ID is never used again. Its successor
// has a new ID, so Raft sees an ordinary new node. Reusing the ID would require a response from every quorum that the replica was
// ever part of. The cost of a new ID is that the member cannot vote during ReplaceAfter, and needs a quorum of other members to rejoin.
type nodeLog struct {
	id  uint64
	wal *wal.Log
	// hasUUID is true once the cluster UUID is durable. No group starts before that.
	hasUUID bool
	// initialVoters are the voters agreed at bootstrap. It is nil if this replica joined later, or if the log already recorded an
	// election at startup.
	initialVoters []uint64
	// use is nil until a group starts or the replica is retired. It is set only once.
	use atomic.Pointer[logUse]
	// isFencing is true if the replica was retired after a group had started. The node is about to stop; see Retire.
	isFencing atomic.Bool
	// tombstones caches clusterid.Record.Tombstones. The map is replaced as a whole.
	tombstones atomic.Pointer[map[uint64]uint64]
}

// Retirement describes a replica that was retired before any group started. The process can then continue with a new log.
type Retirement struct{ Cause error }

// logUse records which happened first: a group started on the log, or the replica was retired.
type logUse struct {
	retirement *Retirement // nil if a group started first
}

// Identity identifies a node in handshakes. During a WAL reset it already describes the new log.
type Identity struct {
	// Cluster has the configured name, the UUID, and the generation: a string that is initially empty, and sorts later after each
	// restore or forced recovery.
	Cluster clusterid.ID
	// Created is the time of the bootstrap in Unix nanoseconds. It is 0 if the UUID was derived from the name and generation, as in
	// restored clusters and those created by releases up to 0.3.
	Created int64
	// Root is the UUID of the bootstrap that the cluster descends from; see [clusterid.ID.Root].
	Root string
	// Origin exists only for compatibility: release 0.3 used it instead of a UUID. It is empty in clusters of other releases.
	Origin string
	// ID is the replica ID, which Raft uses as the node ID. For a log that took part in the bootstrap it is the member ID.
	// Every later log of the member combines the member ID with random bits.
	ID uint64
	// Incarnation is a random number chosen when the log is created. A wiped node uses its member ID again until it picks a new
	// replica ID; meanwhile, the incarnation distinguishes its log from the lost one.
	Incarnation uint64
}

// Handshake returns the identity in the form that the transport sends.
func (i *Identity) Handshake() transport.Identity {
	return transport.Identity{ClusterID: i.Cluster.Handshake(i.Incarnation), Origin: i.Origin, NodeID: i.ID, Incarnation: i.Incarnation}
}

// SameCluster reports whether two logs belong to one history.
func (i *Identity) SameCluster(other *Identity) bool {
	originsDiffer := i.Origin != "" && other.Origin != "" && i.Origin != other.Origin
	return i.Cluster.UUID != "" && i.Cluster == other.Cluster && !originsDiffer
}

// AdvertisedIdentity returns the identity that this node sends in handshakes. The caller must not modify it.
func (n *Node) AdvertisedIdentity() *Identity { return n.identity.Load() }

// SetAdvertisedIdentity changes the identity without installing a log.
func (n *Node) SetAdvertisedIdentity(next *Identity) { n.identity.Store(next) }

// HasUUID reports whether the cluster UUID is durable in the node's log.
func (n *Node) HasUUID() bool { return n.ownLog.Load().hasUUID }

// IsFencing reports whether the replica was retired after a group had started, so that the node is about to stop.
func (n *Node) IsFencing() bool { return n.ownLog.Load().isFencing.Load() }

// ID returns the replica ID of the node's log.
func (n *Node) ID() uint64 { return n.ownLog.Load().id }

// WAL returns the node's log.
func (n *Node) WAL() *wal.Log { return n.ownLog.Load().wal }

// SetLog installs the node's log. It must not run concurrently with Driver.Start or DeferredStart.Step. The UUID of cluster is empty
// if the log belongs to no cluster yet. If the log has lost its tail, the replica is retired immediately.
func (n *Node) SetLog(log *wal.Log, cluster clusterid.ID, record clusterid.Record) {
	owner := log.Identity()
	r := &nodeLog{id: owner.NodeID, wal: log, hasUUID: cluster.UUID != ""}
	r.tombstones.Store(&record.Tombstones)
	if r.hasUUID && !IsPastBootstrapTerm(log) {
		r.initialVoters = record.Members
	}
	n.identity.Store(&Identity{Cluster: cluster, Created: record.Created, Root: cluster.Root(record.Root),
		ID: owner.NodeID, Incarnation: owner.Incarnation})
	n.ownLog.Store(r)
	for _, id := range log.Groups() {
		if corruption := log.Group(id).Corruption(); corruption != nil && !corruption.IsHole() {
			var cause error = corruption
			if IsFencedByRetire(corruption) {
				cause = errFenced
			}
			_ = n.Retire(id, cause)
			return
		}
	}
}

var errFenced = errors.New("a previous run found that the log is corrupted or out of date")

// IsPastBootstrapTerm reports whether any group in the log has advanced beyond the bootstrap term.
func IsPastBootstrapTerm(log *wal.Log) bool {
	return slices.ContainsFunc(log.Groups(), func(id uint64) bool { return log.Group(id).State().Term > bootstrapTerm })
}

// Retirement returns why the node's replica is retired, or nil. No group starts before the log is reset.
func (n *Node) Retirement() *Retirement {
	if use := n.ownLog.Load().use.Load(); use != nil {
		return use.retirement
	}
	return nil
}

// mayStartGroups reports whether the log belongs to a cluster and is not retired.
func (n *Node) mayStartGroups() bool { return n.HasUUID() && n.Retirement() == nil }

// claimLog marks the log as in use. It returns false if the log has no UUID or is retired.
func (n *Node) claimLog() bool {
	r := n.ownLog.Load()
	if !r.hasUUID {
		return false
	}
	r.use.CompareAndSwap(nil, &logUse{})
	return r.use.Load().retirement == nil && !r.isFencing.Load()
}

// Retire permanently stops the use of this replica ID, and returns the error to report. group is where the cause was found, or
// 0.
//
// If no group has started, Rejoin resets the WAL in this process. Otherwise a restart is needed, because a state machine cannot
// be started twice: Retire fences the log (marks it as unusable) and stops the node, and the next run resets the WAL.
func (n *Node) Retire(group uint64, cause error) error {
	r := n.ownLog.Load()
	if r.use.CompareAndSwap(nil, &logUse{retirement: &Retirement{Cause: cause}}) {
		n.Logger.Warn("replica retired, no group starts until the WAL is reset", "error", cause)
	}
	if n.Retirement() != nil {
		return cause
	}
	cause = fmt.Errorf("%w: %w", cause, ErrRestartToRejoin)
	r.isFencing.Store(true)
	n.Process.Maintain(func() {
		// Fence every group, because the whole replica is retired.
		others := slices.DeleteFunc(r.wal.Groups(), func(id uint64) bool { return id == group })
		for _, id := range append(others, group) {
			if err := r.wal.Fence(id); errors.Is(err, wal.ErrDiskFull) {
				n.Logger.Warn("cannot fence the log", "error", err) // the next run finds the cause again
				break
			} else if err != nil {
				n.Process.Fail(err)
				return
			}
		}
		n.Process.Fail(fmt.Errorf("node %d: %w", replicaid.Member(r.id), cause))
	})
	return cause
}

// ErrRestartToRejoin is wrapped by the failure of a node that has fenced its log.
var ErrRestartToRejoin = errors.New("restart this node to create a new log and fetch the data from the other members")
