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
	// isUnidentified is true if the directory has data, but no readable log that identifies its cluster.
	isUnidentified bool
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

// AdvertisedIdentity returns the identity that this node sends in handshakes. The caller must not modify it.
func (n *Node) AdvertisedIdentity() *Identity { return n.identity.Load() }

// ID returns the replica ID of the node's log.
func (n *Node) ID() uint64 { return n.ownLog.Load().id }

// WAL returns the node's log.
func (n *Node) WAL() *wal.Log { return n.ownLog.Load().wal }

// OpenLog opens the node's WAL and determines which cluster it belongs to. An empty directory gets a log without a UUID, and
// Rejoin continues from there.
//
// If hasPeers is true, other nodes may have the data. An unreadable log, or a missing log in a directory that has other data, is
// then not an error: the replica is retired and rejoins.
func (n *Node) OpenLog(hasPeers bool) error {
	log, err := n.openOwnLog(hasPeers)
	corruption, isCorrupt := errors.AsType[*wal.CorruptionError](err)
	isUnreadable := isCorrupt && corruption.Group == 0 // group 0 stands for the whole log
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

// openOwnLog opens the log. Its replica ID is not known in advance, so the first attempt uses the member ID, and a second
// one the ID that the log reports.
func (n *Node) openOwnLog(hasPeers bool) (*wal.Log, error) {
	c := n.Directory.Contents()
	o := wal.Options{Identity: wal.Identity{ClusterID: n.ClusterName, NodeID: n.Member}, Repair: hasPeers}
	// Do not create a log beside existing snapshots or on-disk state: a later run would wrongly assume that they belong together.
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
	if corruption, ok := errors.AsType[*wal.CorruptionError](err); ok && IsFencedByRetire(corruption) {
		o.Repair = true
		log, err = n.Directory.OpenLog(o)
	}
	if err != nil {
		return nil, err
	}
	hasStored := len(log.Groups()) > 0 || len(c.Snapshots) > 0 || c.HasRetiredLog
	if hasStored || !replicaid.JoinedAfterBootstrap(o.Identity.NodeID) {
		return log, nil
	}
	// An earlier run started to join a cluster but stored no data. Start over, in case a wrong address led it to the wrong cluster.
	if err := log.Close(); err != nil {
		return nil, err
	}
	if err := n.Directory.DeleteLog(); err != nil {
		return nil, err
	}
	return n.Directory.OpenLog(wal.Options{Identity: wal.Identity{ClusterID: n.ClusterName, NodeID: n.Member}})
}

var errEmptyLog = errors.New("the log is empty, but the data directory has snapshots")

// identify determines the cluster of a log that was just opened, and calls SetLog. If lost is not nil, the real log could not be
// opened and log is an in-memory placeholder.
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
	isUsed := len(log.Groups()) > 0 || replicaid.JoinedAfterBootstrap(log.Identity().NodeID)
	switch {
	case record.UUID != "": // a normal restart
	case lost != nil: // retired below
	case isUsed && (isReadable || !hasPeers): // restored, or created by a release that stored no UUID
		cluster = clusterid.Derive(n.ClusterName, g)
	case isUsed:
		lost = errors.New("both superblocks of the log are lost")
	case len(n.Directory.Contents().Snapshots) > 0:
		lost = errEmptyLog
	case !hasPeers:
		// There is no other node to agree with, so a group can start as soon as the node is open.
		n.SetLog(log, cluster, record)
		proposal := proposeUUID(n.ClusterName, []Identity{*n.AdvertisedIdentity()})
		return n.storeUUID(clusterid.Record{UUID: proposal, Generation: g, Created: n.Clock.Now().Wall, Members: n.Initial})
	default: // an empty directory, new or wiped: Rejoin finds out which
	}
	n.SetLog(log, cluster, record)
	if g == "" && cluster.IsDerived() {
		n.AdvertisedIdentity().Origin = n.Directory.Origin(log.Identity().Incarnation)
	}
	if lost != nil {
		n.ownLog.Load().isUnidentified = true
		_ = n.Retire(0, lost)
	}
	return nil
}

// SetLog installs the node's log. It must not run concurrently with Driver.Start or DeferredStart.Step. The UUID of cluster is empty
// if the log belongs to no cluster yet. If the log has lost its tail, the replica is retired immediately.
func (n *Node) SetLog(log *wal.Log, cluster clusterid.ID, record clusterid.Record) {
	owner := log.Identity()
	r := &nodeLog{id: owner.NodeID, wal: log, hasUUID: cluster.UUID != ""}
	r.tombstones.Store(&record.Tombstones)
	if r.hasUUID && !isPastBootstrapTerm(log) {
		r.initialVoters = record.Members
	}
	n.identity.Store(&Identity{Cluster: cluster, Created: record.Created, ID: owner.NodeID, Incarnation: owner.Incarnation})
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

// isPastBootstrapTerm reports whether any group in the log has advanced beyond the bootstrap term.
func isPastBootstrapTerm(log *wal.Log) bool {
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
func (n *Node) mayStartGroups() bool { return n.ownLog.Load().hasUUID && n.Retirement() == nil }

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
		// Fence every group, because earlier releases check each group separately.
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

// storeUUID completes the bootstrap on this node. Groups can start afterwards.
func (n *Node) storeUUID(record clusterid.Record) error {
	if n.Retirement() != nil {
		return nil // a group has found a state on disk meanwhile
	}
	if err := n.Directory.SetGeneration(record.Generation); err != nil {
		return err
	}
	if err := n.WAL().SetMetadata(record.Encode()); err != nil {
		return err
	}
	n.Formats.IsNewCluster.Store(true)
	n.SetLog(n.WAL(), clusterid.ID{Name: n.ClusterName, Generation: record.Generation, UUID: record.UUID}, record)
	n.Logger.Info("bootstrapped a new cluster without data; if there should be data, stop the nodes and check their data directories",
		"uuid", record.UUID)
	return nil
}

// adoptGeneration moves an empty log to a recovered or restored cluster. It runs on the log writer, so the log stays empty meanwhile.
func (n *Node) adoptGeneration(cluster clusterid.ID) error {
	hasTerm := false // a group that has a term may have an append in flight
	n.Process.Each(func(g *Group) { hasTerm = hasTerm || g.Term.Load() > 0 })
	if hasTerm || len(n.WAL().Groups()) > 0 || len(n.Directory.Contents().Snapshots) > 0 {
		return nil
	}
	if err := n.Directory.SetGeneration(cluster.Generation); err != nil { // this invalidates the stored UUID
		return err
	}
	next := &Identity{Cluster: cluster, ID: n.ID(), Incarnation: n.AdvertisedIdentity().Incarnation}
	n.identity.Store(next)
	n.Process.SetIdentity(next.Handshake())
	return nil
}

// logReset replaces the node's log with an empty one that has the node's current Identity.
type logReset struct {
	retirement *Retirement // nil if the node joins for the first time
	// hasData is true if the old log must be kept: it is renamed instead of deleted.
	hasData bool
	// reusesSnapshots is true if the cluster's membership has the old log's incarnation. That proves that the local snapshots and
	// on-disk states belong to this cluster, so they can be reused. Otherwise they are renamed too.
	reusesSnapshots bool
	// isLogGone is true once the old log is removed, so that a retry skips that step.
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
	next := n.AdvertisedIdentity()
	// Store the generation first: after a crash that leaves no log, peerToJoin would reject a later generation.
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
	if err := n.WAL().Close(); err != nil {
		return err
	}
	if !p.hasData {
		return n.Directory.DeleteLog()
	}
	if err := n.Directory.RetireLog(); err != nil || p.reusesSnapshots {
		return err
	}
	return n.Directory.RetireSnapshots()
}
