package shards

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// A node of a sharded cluster serves its clients after these steps, which tickCatalog performs:
//
//  1. It completes one linearizable read in group 1. So machines that were left out of a restore cannot revive a shard.
//  2. In a new cluster, the leader of group 1 bootstraps the shards. That must be the group's first command.
//  3. The node records those key declarations of its program that the catalog lacks.
//
// A node whose configuration or program contradicts the catalog stops. The compared values never change once they are recorded, so even
// an outdated catalog proves the contradiction. The driver compares [shards] itself, as it applies entries (drive/shardview.go).

// registrar checks the catalog, and records what it lacks. Only the first event loop uses mayServe.
type registrar struct {
	node                 *drive.Node
	awaitsServiceVersion func() bool
	// first is group 1, or nil until it has applied a catalog that agrees with the configuration.
	first atomic.Pointer[drive.Group]
	// mayServe is set when the steps above are complete. It is never cleared.
	mayServe bool
	// isProposing is set while a catalog command of this node is in flight, and proposedAt is the log index of the last one.
	isProposing atomic.Bool
	proposedAt  atomic.Uint64
}

// Notify implements drive.Waiter. tickCatalog repeats a command that has failed.
func (s *registrar) Notify(c *drive.Call) {
	s.proposedAt.Store(c.Result.Index)
	s.isProposing.Store(false)
}

// OnCatalog implements drive.ShardManager.
func (s *registrar) OnCatalog(first *drive.Group, c *apply.Catalog) error {
	if err := checkKeys(s.node.Shards.Keys, c.Keys()); err != nil {
		return err
	}
	s.node.SetCatalog(c)
	s.first.Store(first)
	return nil
}

// checkKeys returns an error if a program's key declarations cannot be added to the recorded ones.
func checkKeys(own, recorded map[string]string) error {
	total := len(recorded)
	for _, name := range slices.Sorted(maps.Keys(own)) {
		if want, ok := recorded[name]; !ok {
			total++
		} else if own[name] != want {
			return fmt.Errorf("this program declares the key of command %q as %q, but the cluster has recorded %q; the data is intact: "+
				"restore the previous Key declaration, or add a command with a new name", name, own[name], want)
		}
	}
	if total > apply.KeysMax {
		return fmt.Errorf("this program and its predecessors have %d commands with keys; the limit is %d", total, apply.KeysMax)
	}
	return nil
}

// NotServingError implements drive.ShardManager.
func (s *registrar) NotServingError() error {
	if first := s.first.Load(); first == nil || !first.CaughtUp.Load() {
		return fmt.Errorf("%w: this node has not reached a quorum of group 1 since it started", drive.ErrNoLeader)
	}
	if count, _ := s.node.Catalog().Sharding(); count == 0 {
		return fmt.Errorf("%w: waiting for the bootstrap of the shards, which needs %d voters in group 1", drive.ErrNoLeader, s.node.Shards.Replicas)
	}
	return fmt.Errorf("%w: recording the key declarations of this program", drive.ErrNoLeader)
}

// tickCatalog proposes the next record that the catalog lacks, and lets the node serve once its keys are recorded.
func (s *registrar) tickCatalog() {
	n, first := s.node, s.first.Load()
	if n.Shards.Count == 0 || first == nil || !first.CaughtUp.Load() || first.Stopped() {
		return
	}
	if s.isProposing.Load() || first.Applier.Applied() < s.proposedAt.Load() {
		return
	}
	c, members := n.Catalog(), first.Applier.Membership().ConfState
	if count, _ := c.Sharding(); count == 0 {
		if first.IsLeader() && len(members.GetVoters()) >= n.Shards.Replicas {
			s.propose(first, s.bootstrapCommand(members.GetVoters()))
		}
		return
	}
	if !s.mayServe {
		// The first declaration ends the period in which the cluster counts as new; see apply.State.IsNew.
		if s.awaitsServiceVersion != nil && s.awaitsServiceVersion() {
			return
		}
		if keys := s.unrecordedKeys(c); len(keys) > 0 {
			s.propose(first, apply.DeclareKeys(keys))
			return
		}
		s.mayServe = true
		n.StartServing()
	}
	// Each node records only its own zone, so that different cluster files cannot overwrite each other's values.
	zone := n.Shards.Zones[n.Member]
	isRecorded := c.HasNode(n.Member) && c.Zone(n.Member) == zone
	if !isRecorded && drive.IsMember(members, n.ID()) && !first.Removal.NodeRemoved() {
		s.propose(first, apply.SetNode(n.Member, zone))
	}
}

// bootstrapCommand returns the command that places all shards on the given voters of group 1.
func (s *registrar) bootstrapCommand(voters []uint64) []byte {
	zones, replicaOf := map[uint64]string{}, map[uint64]uint64{}
	for _, id := range voters {
		member := replicaid.Member(id)
		zones[member], replicaOf[member] = s.node.Shards.Zones[member], id
	}
	shards := placement.Initial(s.node.Shards, slices.Sorted(maps.Keys(zones)))
	for _, members := range shards {
		for i, member := range members {
			members[i] = replicaOf[member]
		}
	}
	return apply.BootstrapShards(shards, zones)
}

// unrecordedKeys returns the key declarations that c lacks, or as many as fit well within the size limit of a command.
func (s *registrar) unrecordedKeys(c *apply.Catalog) map[string]string {
	n := s.node
	keys, size := map[string]string{}, 0
	for _, name := range slices.Sorted(maps.Keys(n.Shards.Keys)) {
		if _, ok := c.Keys()[name]; !ok && size < n.CommandBytes/4 {
			keys[name] = n.Shards.Keys[name]
			size += len(name) + len(keys[name])
		}
	}
	return keys
}

// propose proposes a command in group 1 without waiting for it. It bypasses Check, which would return CatalogError.
func (s *registrar) propose(g *drive.Group, command []byte) {
	c := &drive.Call{Group: g, Payload: command, System: true, Waiter: s}
	if !g.Node.Disk.LogIsFull() && g.Limiter.Reserve(c) == nil {
		s.isProposing.Store(true)
		g.Propose(c)
	}
}
