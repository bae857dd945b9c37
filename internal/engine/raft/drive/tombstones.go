package drive

import (
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
)

// internal/engine/cluster/shards/eviction.go explains evictions, and why they are safe.

// errEvicted is the error for calls to a replica that was stopped for eviction.
var errEvicted = fmt.Errorf("%w: the shard has moved to another node", ErrRemoved)

// HaltForEviction stops a replica. Proposals in its log end with ErrUnknown, and all other calls with ErrRemoved.
func (g *Group) HaltForEviction() {
	isLeader := g.IsLeader() // possible if it was added again after its removal was confirmed
	g.halt("the replica is being evicted")
	if isLeader {
		g.wakeFollowers()
	}
}

// HasTombstone reports whether this node has evicted its replica of a group, and has not restored a snapshot of it since.
func (n *Node) HasTombstone(group uint64) bool {
	_, ok := n.tombstones()[group]
	return ok
}

func (n *Node) tombstones() map[uint64]uint64 { return *n.ownLog.Load().tombstones.Load() }

// WriteTombstone durably marks a stopped replica as evicted. The tombstone holds the highest index that is known to be
// committed. The entries after it are kept. They are few, so the WAL moves them forward when it frees their segment.
func (n *Node) WriteTombstone(group, applied uint64) error {
	log := n.WAL().Group(group)
	committed := min(max(applied, log.State().Commit), log.LastIndex())
	return n.updateTombstones(func(tombstones map[uint64]uint64) { tombstones[group] = committed })
}

// CompactEvictedLog discards the entries up to the index in a group's tombstone. Corruption may have shortened the log since.
func (n *Node) CompactEvictedLog(group uint64) error {
	index := min(n.tombstones()[group], n.WAL().Group(group).LastIndex())
	return n.Process.RunOnLogWriter(func() error { return n.WAL().Compact(group, index) })
}

// clearTombstone durably removes the group's tombstone, if it has one. It must succeed before Raft starts. Otherwise a restart
// would delete the data of a member.
func (n *Node) clearTombstone(group uint64) error {
	if !n.HasTombstone(group) {
		return nil
	}
	return n.updateTombstones(func(tombstones map[uint64]uint64) { delete(tombstones, group) })
}

// updateTombstones changes the tombstones on the log writer, which serializes the changes. They are stored in the WAL's metadata,
// so they last exactly as long as the replica ID, and need no space in a segment.
func (n *Node) updateTombstones(change func(map[uint64]uint64)) error {
	return n.Process.RunOnLogWriter(func() error {
		metadata, _ := n.WAL().Metadata()
		record, err := clusterid.Decode(metadata, n.AdvertisedIdentity().Cluster.Generation)
		if err != nil {
			return err
		}
		record.Tombstones = map[uint64]uint64{}
		maps.Copy(record.Tombstones, n.tombstones())
		change(record.Tombstones)
		if err := n.WAL().SetMetadata(record.Encode()); err != nil {
			return err
		}
		n.ownLog.Load().tombstones.Store(&record.Tombstones)
		return nil
	})
}

// snapshotSources returns the peers to ask for a snapshot, in turn. Most nodes do not store a given shard, so for a shard these
// are its members. An evicted replica asks only the leader, because every member that it asks has to take a new snapshot.
func (r *DeferredStart) snapshotSources() []uint64 {
	n := r.driver.Node
	mapped, isMapped := n.ShardMap().Shard(r.driver.ID)
	switch {
	case !isMapped:
		return r.peers()
	case n.HasTombstone(mapped.Group) && n.Peers.Alive(mapped.Leader):
		return []uint64{mapped.Leader}
	}
	return slices.DeleteFunc(r.peers(), func(peer uint64) bool { return !mapped.Lists(peer) })
}
