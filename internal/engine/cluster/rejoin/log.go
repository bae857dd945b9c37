package rejoin

import (
	"errors"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/wal"
)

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
	if c.Err != nil {
		return nil, c.Err
	}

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
	if corruption, ok := errors.AsType[*wal.CorruptionError](err); ok && drive.IsFencedByRetire(corruption) {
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
		proposal := proposeUUID(n.ClusterName, []drive.Identity{*n.AdvertisedIdentity()})
		return n.storeUUID(clusterid.Record{UUID: proposal, Generation: g, Created: n.now().Wall, Members: n.Initial})
	default: // an empty directory, new or wiped: Rejoin finds out which
	}
	n.SetLog(log, cluster, record)
	if g == "" && cluster.IsDerived() {
		n.AdvertisedIdentity().Origin = n.Directory.Origin(log.Identity().Incarnation)
	}
	if lost != nil {
		n.isUnidentified.Store(true)
		_ = n.Retire(0, lost)
	}
	return nil
}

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
	n.SetLog(n.WAL(), clusterid.ID{Name: n.ClusterName, Generation: record.Generation, UUID: record.UUID}, record)
	n.logger.Info("bootstrapped a new cluster without data; if there should be data, stop the nodes and check their data directories",
		"uuid", record.UUID)
	return nil
}

// adoptGeneration moves an empty log to a recovered or restored cluster. It runs on the log writer, so the log stays empty meanwhile.
func (n *Node) adoptGeneration(cluster clusterid.ID, root string) error {
	hasTerm := false // a group that has a term may have an append in flight
	n.Process.Each(func(g *drive.Group) { hasTerm = hasTerm || g.Term.Load() > 0 })
	if hasTerm || len(n.WAL().Groups()) > 0 || len(n.Directory.Contents().Snapshots) > 0 {
		return nil
	}
	if err := n.Directory.SetGeneration(cluster.Generation); err != nil { // this invalidates the stored UUID
		return err
	}
	record := clusterid.Record{Root: root, Generation: cluster.Generation}
	if err := n.WAL().SetMetadata(record.Encode()); err != nil {
		return err
	}

	next := &drive.Identity{Cluster: cluster, Root: root, ID: n.ID(), Incarnation: n.AdvertisedIdentity().Incarnation}
	n.SetAdvertisedIdentity(next)
	n.Process.SetIdentity(next.Handshake())
	return nil
}

// logReset replaces the node's log with an empty one that has the node's current Identity.
type logReset struct {
	retirement *drive.Retirement // nil if the node joins for the first time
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
	record := clusterid.Record{Root: next.Root, Generation: next.Cluster.Generation}
	if !next.Cluster.IsDerived() {
		record = clusterid.Record{UUID: next.Cluster.UUID, Generation: next.Cluster.Generation, Created: next.Created}
	}
	log, err := n.Directory.OpenLog(wal.Options{Metadata: record.Encode(), Repair: true,
		Identity: wal.Identity{ClusterID: n.ClusterName, NodeID: next.ID, Incarnation: next.Incarnation}})
	if err != nil {
		return err
	}
	n.isUnidentified.Store(false)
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
