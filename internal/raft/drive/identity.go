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
	// isUnidentified says that the directory has data, and no readable log that says which cluster the data belongs to.
	isUnidentified bool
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

// OpenLog opens the node's log, and finds out which cluster it belongs to. hasPeers says that other nodes may have the data. If so,
// a log that is corrupted, or missing next to other data, is no error: the replica is retired. An empty directory gets a log
// without a UUID, and Rejoin continues from there.
func (n *Node) OpenLog(hasPeers bool) error {
	log, err := n.openOwnLog(hasPeers)
	damage, isDamage := errors.AsType[*wal.CorruptionError](err)
	isUnreadable := isDamage && damage.Group == 0
	var lost error
	if hasPeers && (isUnreadable || errors.Is(err, wal.ErrMissing)) {
		lost = err
		log, err = n.Directory.OpenPlaceholder(wal.Identity{ClusterID: n.ClusterName, NodeID: n.Member})
	}
	if err != nil {
		return err
	}
	if err := n.identify(log, lost, hasPeers); err != nil {
		return errors.Join(err, log.Close())
	}
	return nil
}

// openOwnLog opens the log, whichever replica of this member it belongs to.
func (n *Node) openOwnLog(hasPeers bool) (*wal.Log, error) {
	c := n.Directory.Contents()
	o := wal.Options{Identity: wal.Identity{ClusterID: n.ClusterName, NodeID: n.Member}, Repair: hasPeers}
	// Do not create a log next to existing snapshots or states: once it was long enough, it would be mistaken for theirs.
	o.Existing = len(c.Snapshots) > 0 || len(c.States) > 0 || c.HasRetiredLog
	log, err := n.Directory.OpenLog(o)
	if e, ok := errors.AsType[*wal.IdentityError](err); ok {
		if !replicaid.Same(e.Found.NodeID, n.Member) || e.Found.ClusterID != n.ClusterName {
			e.Found.NodeID = replicaid.Member(e.Found.NodeID)
			return nil, e
		}
		o.Identity.NodeID = e.Found.NodeID
		log, err = n.Directory.OpenLog(o)
	}
	if damage, ok := errors.AsType[*wal.CorruptionError](err); ok && IsOwnFence(damage) {
		o.Repair = true
		log, err = n.Directory.OpenLog(o)
	}
	if err != nil {
		return nil, err
	}
	hasStored := len(log.Groups()) > 0 || len(c.Snapshots) > 0 || c.HasRetiredLog
	if hasStored || !replicaid.IsRandom(o.Identity.NodeID) {
		return log, nil
	}
	// This replica has stored nothing, so drop its UUID and its ID. It may have joined a cluster only because of a wrong address.
	if err := log.Close(); err != nil {
		return nil, err
	}
	if err := n.Directory.DeleteLog(); err != nil {
		return nil, err
	}
	return n.Directory.OpenLog(wal.Options{Identity: wal.Identity{ClusterID: n.ClusterName, NodeID: n.Member}})
}

var errEmptyLog = errors.New("the log is empty, but the data directory has snapshots")

// identify gives the node a log that was just opened. lost is set if that is a placeholder.
func (n *Node) identify(log *wal.Log, lost error, hasPeers bool) error {
	g, err := n.Directory.Generation() // the log is locked, so no other process changes it now
	if err != nil {
		return err
	}
	metadata, isReadable := log.Metadata()
	record, err := clusterid.Decode(metadata, g)
	if err != nil {
		return err
	}
	cluster := clusterid.ID{Name: n.ClusterName, Generation: g, UUID: record.UUID}
	isUsed := len(log.Groups()) > 0 || replicaid.IsRandom(log.Identity().NodeID)
	switch {
	case lost != nil || record.UUID != "":
	case isUsed && isReadable, isUsed && !hasPeers:
		cluster = clusterid.Derive(n.ClusterName, g)
	case isUsed:
		lost = errors.New("both superblocks of the log are lost")
	case len(n.Directory.Contents().Snapshots) > 0:
		lost = errEmptyLog
	case !hasPeers:
		// There is no other node to agree with, so a group can start as soon as the node is open.
		n.SetLog(log, cluster, record)
		proposal := proposeUUID(n.ClusterName, []Identity{*n.Identity()})
		return n.storeUUID(clusterid.Record{UUID: proposal, Generation: g, Created: n.Clock.Now().Wall, Members: n.Initial})
	default: // an empty directory, new or wiped: Rejoin finds out which
	}
	n.SetLog(log, cluster, record)
	if g == "" && cluster.IsDerived() {
		n.Identity().Origin = n.Directory.Origin(log.Identity().Incarnation)
	}
	if lost != nil {
		n.replica.Load().isUnidentified = true
		_ = n.Retire(0, lost)
	}
	return nil
}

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
		if damage := log.Group(id).Corruption(); damage != nil && !damage.IsHole() {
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

// Retire retires the node's replica for a cause that was found in a group (0 for none), and returns the error to report.
//
// A state machine that has started cannot start again in the same process. So if any group has started, Retire fences the log and fails
// the node, and the next run resets the log.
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
	n.Process.Maintain(func() {
		// One fence would do, but earlier releases check that of each group.
		others := slices.DeleteFunc(r.wal.Groups(), func(id uint64) bool { return id == group })
		for _, id := range append(others, group) {
			if err := r.wal.Fence(id); errors.Is(err, wal.ErrDiskFull) {
				n.Log.Warn("log not fenced", "error", err) // the next run finds the cause again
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

// storeUUID completes the bootstrap on this node. Groups can start afterwards.
func (n *Node) storeUUID(record clusterid.Record) error {
	if n.Retirement() != nil {
		return nil // a group has found a state on disk meanwhile
	}
	if err := n.Directory.SetGeneration(record.Generation); err != nil {
		return err
	}
	if err := n.Wal().SetMetadata(record.Encode()); err != nil {
		return err
	}
	n.SetLog(n.Wal(), clusterid.ID{Name: n.ClusterName, Generation: record.Generation, UUID: record.UUID}, record)
	n.Log.Info("bootstrapped a new cluster without data; if there should be data, stop the nodes and check their data directories",
		"uuid", record.UUID)
	return nil
}

// adoptGeneration moves an empty log to a recovered or restored cluster. It runs on the log writer, so the log stays empty meanwhile.
func (n *Node) adoptGeneration(cluster clusterid.ID) error {
	hasTerm := false // a group that has heard from a leader may have an append on its way
	n.Process.Each(func(g *Group) { hasTerm = hasTerm || g.Term.Load() > 0 })
	if hasTerm || len(n.Wal().Groups()) > 0 || len(n.Directory.Contents().Snapshots) > 0 {
		return nil
	}
	if err := n.Directory.SetGeneration(cluster.Generation); err != nil { // which voids the stored UUID
		return err
	}
	next := &Identity{Cluster: cluster, ID: n.ID(), Incarnation: n.Identity().Incarnation}
	n.identity.Store(next)
	n.Process.SetIdentity(next.Handshake())
	return nil
}

// logReset replaces the node's log with an empty one that has the node's present Identity.
type logReset struct {
	retirement *Retirement // nil if the node joins for the first time
	// hasData says that the old log is renamed instead of deleted.
	hasData bool
	// keepsSnapshots says that the cluster has registered the old log, so the snapshots and states are its own and the new log can
	// start from them. Otherwise they may belong to another cluster, and are renamed too.
	keepsSnapshots bool
	// isLogGone says that an earlier attempt has failed only to create the new log.
	isLogGone bool
	isDone    bool
}

// isOutdated reports whether a group has found data in the directory after the reset was planned.
func (p *logReset) isOutdated(n *Node) bool { return !p.isDone && n.Retirement() != p.retirement }

// run resets the log. A crash in between leaves a missing log, which leads to another reset.
func (p *logReset) run(n *Node) error {
	if p.isOutdated(n) {
		return nil
	}
	next := n.Identity()
	// The generation comes first, because a directory with a missing log does not adopt a later one.
	if err := n.Directory.SetGeneration(next.Cluster.Generation); err != nil {
		return err
	}
	if !p.isLogGone {
		if err := p.removeLog(n); err != nil {
			return err
		}
		p.isLogGone = true
	}
	var record clusterid.Record
	if !next.Cluster.IsDerived() {
		record = clusterid.Record{UUID: next.Cluster.UUID, Generation: next.Cluster.Generation, Created: next.Created}
	}
	log, err := n.Directory.OpenLog(wal.Options{Metadata: record.Encode(), Repair: true,
		Identity: wal.Identity{ClusterID: n.ClusterName, NodeID: next.ID, Incarnation: next.Incarnation}})
	if err != nil {
		return err
	}
	n.SetLog(log, next.Cluster, record)
	p.isDone = true
	return nil
}

func (p *logReset) removeLog(n *Node) error {
	if err := n.Wal().Close(); err != nil {
		return err
	}
	if !p.hasData {
		return n.Directory.DeleteLog()
	}
	if err := n.Directory.RetireLog(); err != nil || p.keepsSnapshots {
		return err
	}
	return n.Directory.RetireSnapshots()
}
