package drive

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// localReplica is this node's log. All groups share it, and so share its replica ID.
//
// Invariant: a replica that may have lost a vote or an acknowledged entry is retired, and its ID is never used again. Its successor
// has a new ID, so Raft sees an ordinary new node.
type localReplica struct {
	id  uint64
	wal *wal.Log
	// hasUUID says that the log durably belongs to a cluster. No group starts before that.
	hasUUID bool
	// isLost says that the directory has data, and no readable log that says which cluster the data belongs to.
	isLost bool
	// initialVoters are the initial members of the bootstrap, if this log took part in it and had no election when it was opened.
	initialVoters []uint64
	// retirement is nil until a group starts or the replica is retired, whichever is first.
	retirement atomic.Pointer[Retirement]
	// isFencing says that the replica was retired after a group had started, so the node is about to fail.
	isFencing atomic.Bool
}

// Retirement describes a replica that was retired before any group started. The process can then continue with a new log.
type Retirement struct{ Cause error }

// notRetired is the value of localReplica.retirement once a group has started.
var notRetired = new(Retirement)

// Identity is what a node says about itself to its peers. While its log is being reset, it is that of the next log.
type Identity struct {
	Cluster clusterid.ID
	// Created is the time of the bootstrap in Unix nanoseconds, and 0 for a derived UUID.
	Created int64
	// Origin distinguishes clusters of one name that release 0.3 has bootstrapped. It is empty for any other log.
	Origin          string
	ID, Incarnation uint64
}

// Handshake returns the identity in the form that the transport sends.
func (i *Identity) Handshake() transport.Identity {
	return transport.Identity{ClusterID: i.Cluster.Handshake(i.Incarnation), Origin: i.Origin, NodeID: i.ID, Incarnation: i.Incarnation}
}

// Identity returns what this node says about itself. The caller must not modify it.
func (n *Node) Identity() *Identity { return n.identity.Load() }

// ID returns the replica ID of the node's log.
func (n *Node) ID() uint64 { return n.replica.Load().id }

// Wal returns the node's log.
func (n *Node) Wal() *wal.Log { return n.replica.Load().wal }

// SetLog gives the node its log, while no Start or Startup.Step of a group runs. cluster has no UUID if the log belongs to no cluster
// yet. The replica is retired at once if the log has lost its end.
func (n *Node) SetLog(log *wal.Log, cluster clusterid.ID, record clusterid.Record) {
	owner := log.Identity()
	r := &localReplica{id: owner.NodeID, wal: log, hasUUID: cluster.UUID != ""}
	if r.hasUUID && !hasElection(log) {
		r.initialVoters = record.Members
	}
	n.identity.Store(&Identity{Cluster: cluster, Created: record.Created, ID: owner.NodeID, Incarnation: owner.Incarnation})
	n.replica.Store(r)
	for _, id := range log.Groups() {
		if damage := log.Group(id).Damage(); damage != nil && !damage.IsHole() {
			var cause error = damage
			if IsOwnFence(damage) {
				cause = errFenced
			}
			_ = n.Retire(id, cause)
			return
		}
	}
}

var errFenced = errors.New("an earlier run has found that the log is corrupted or out of date")

// hasElection reports whether a log has an election of any group.
func hasElection(log *wal.Log) bool {
	return slices.ContainsFunc(log.Groups(), func(id uint64) bool { return log.Group(id).State().Term > bootstrapTerm })
}

// Retirement returns why the node's replica is retired, or nil. No group starts before the log is reset.
func (n *Node) Retirement() *Retirement {
	if r := n.replica.Load().retirement.Load(); r != notRetired {
		return r
	}
	return nil
}

// mayStartGroups reports whether the log belongs to a cluster and is not retired.
func (n *Node) mayStartGroups() bool { return n.replica.Load().hasUUID && n.Retirement() == nil }

// markStarted records that a group starts on this log. It reports false if none may.
func (n *Node) markStarted() bool {
	r := n.replica.Load()
	if !r.hasUUID {
		return false
	}
	r.retirement.CompareAndSwap(nil, notRetired)
	return r.retirement.Load() == notRetired && !r.isFencing.Load()
}

// Retire retires the node's replica for a cause that was found in a group, and returns the error to report. A state machine that has
// started cannot start again in the same process. So if any group has started, Retire fences the log and fails the node, and the next
// run resets the log.
func (n *Node) Retire(group uint64, cause error) error {
	r := n.replica.Load()
	if r.retirement.CompareAndSwap(nil, &Retirement{Cause: cause}) {
		n.Log.Warn("this node takes part in no group until it has a new log", "cause", cause)
	}
	if n.Retirement() != nil {
		return cause
	}
	cause = fmt.Errorf("%w: %w", cause, ErrRestartToRejoin)
	r.isFencing.Store(true)
	n.Process.Upkeep(func() {
		// One fence would do, but earlier releases check that of each group.
		others := slices.DeleteFunc(r.wal.Groups(), func(id uint64) bool { return id == group })
		for _, id := range append(others, group) {
			if err := r.wal.Fence(id); errors.Is(err, wal.ErrDiskFull) {
				n.Log.Warn("log not fenced", "err", err) // the next run finds the cause again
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
var ErrRestartToRejoin = errors.New("when this node is restarted it creates a new log, and fetches the data from the other members")
