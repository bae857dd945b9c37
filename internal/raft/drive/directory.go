package drive

import (
	"errors"

	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/wal"
)

// Directory is the data directory of a node. Each change is durable when its method returns.
type Directory interface {
	// OpenLog opens or creates the log. The caller has set Identity, Metadata, Existing and Repair.
	OpenLog(o wal.Options) (*wal.Log, error)
	// OpenPlaceholder locks the directory of a log that cannot be opened, and returns an empty log in memory.
	OpenPlaceholder(owner wal.Identity) (*wal.Log, error)
	// Contents describes what the directory has besides its log.
	Contents() Contents
	// RetireLog renames the closed log, and DeleteLog deletes it.
	RetireLog() error
	DeleteLog() error
	// RetireSnapshots renames the snapshots and the states on disk.
	RetireSnapshots() error
	Generation() (generation.ID, error)
	SetGeneration(generation.ID) error
	// Origin returns what release 0.3 has stored for the log with this incarnation, or "".
	Origin(incarnation uint64) string
}

// Contents describes what a data directory has besides its log.
type Contents struct {
	Snapshots, States []uint64 // the groups that have some; a state may be empty
	HasRetiredLog     bool
}

// OpenLog opens the node's log, and finds out which cluster it belongs to. hasPeers says that other nodes may have the data. If so,
// a log that is missing or corrupted is no error: the replica is retired.
func (n *Node) OpenLog(hasPeers bool) error {
	log, err := n.openOwnLog(hasPeers)
	damage, isDamage := errors.AsType[*wal.DamageError](err)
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
	if damage, ok := errors.AsType[*wal.DamageError](err); ok && IsOwnFence(damage) {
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
	}
	n.SetLog(log, cluster, record)
	if g == "" && cluster.IsDerived() {
		n.Identity().Origin = n.Directory.Origin(log.Identity().Incarnation)
	}
	if lost != nil {
		n.replica.Load().isLost = true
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
