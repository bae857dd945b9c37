package drive

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/placement"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// A node of a sharded cluster serves its clients after these steps, which tickCatalog performs:
//
//  1. It completes one linearizable read in group 1. So machines that were left out of a restore cannot revive a shard.
//  2. In a new cluster, the leader of group 1 bootstraps the shards. That must be the group's first command.
//  3. The node records those key declarations of its program that the catalog lacks.
//
// A node whose configuration or program contradicts the catalog stops. The compared values never change once they are recorded, so even
// an outdated catalog proves the contradiction.

// catalogState is a node's view of the catalog.
type catalogState struct {
	// applied is the newest catalog that agrees with the configuration, and first is the group that has applied it.
	applied atomic.Pointer[apply.Catalog]
	first   atomic.Pointer[Group]
	// mayServe is set when the steps above are complete. It is never cleared.
	mayServe atomic.Bool
	// isProposing is set while a catalog command of this node is in flight, and proposedAt is the log index of the last one.
	isProposing atomic.Bool
	proposedAt  atomic.Uint64
}

// Notify implements Waiter. tickCatalog repeats a command that has failed.
func (s *catalogState) Notify(c *Call) {
	s.proposedAt.Store(c.Result.Index)
	s.isProposing.Store(false)
}

var emptyCatalog apply.Catalog

// Catalog returns the catalog as applied on this node. It is never nil. If it has shards, they agree with Options.Shards.
func (n *Node) Catalog() *apply.Catalog { return cmp.Or(n.catalog.applied.Load(), &emptyCatalog) }

// observeCatalog passes group 1's catalog to the node, which starts and removes groups to match it.
func (a *Applier) observeCatalog() {
	if a.group.ID != apply.FirstGroup || a.stopIfMisconfigured() != nil {
		return
	}
	n, c := a.group.Node, a.state.Catalog()
	if c != n.catalog.applied.Load() {
		if err := checkKeys(n.Shards.Keys, c.Keys()); err != nil {
			n.Process.Fail(err)
			return
		}
		n.catalog.applied.Store(c)
		n.catalog.first.Store(a.group)
	}
	n.Process.CatalogChanged(c)
}

// stopIfMisconfigured stops the node and returns the reason if [shards] contradicts the state of group 1. It runs after every entry
// and snapshot, because a node without [shards] would serve its clients from group 1, which does not hold their data.
func (a *Applier) stopIfMisconfigured() error {
	if a.group.ID != apply.FirstGroup {
		return nil
	}
	n := a.group.Node
	count, replicas, isFinal := a.state.Sharding()
	if !isFinal || (count == n.Shards.Count && replicas == n.Shards.Replicas) {
		return nil
	}
	err := fmt.Errorf("the cluster file has %s, but the cluster was created with %s; the data is intact: correct the file and restart this "+
		"node (to shard a cluster or add shards, split a backup and restore it)",
		DescribeShards(n.Shards.Count, n.Shards.Replicas), DescribeShards(count, replicas))
	n.Process.Fail(err)
	return err
}

// DescribeShards formats the [shards] settings for messages.
func DescribeShards(count, replicas int) string {
	if count == 0 {
		return "no [shards]"
	}
	return fmt.Sprintf("[shards] count = %d, replicas = %d", count, replicas)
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

// CatalogError returns why a node of a sharded cluster does not serve its clients yet, or nil. The error wraps ErrNoLeader, so that
// clients retry. The node still replicates, and serves the calls that other nodes forward.
func (n *Node) CatalogError() error {
	if n.Shards.Count == 0 || n.catalog.mayServe.Load() {
		return nil
	}
	if first := n.catalog.first.Load(); first == nil || !first.CaughtUp.Load() {
		return fmt.Errorf("%w: this node has not reached a quorum of group 1 since it started", ErrNoLeader)
	}
	if count, _ := n.Catalog().Sharding(); count == 0 {
		return fmt.Errorf("%w: waiting for the bootstrap of the shards, which needs %d voters in group 1", ErrNoLeader, n.Shards.Replicas)
	}
	return fmt.Errorf("%w: recording the key declarations of this program", ErrNoLeader)
}

// checkCatalog applies CatalogError to a call. Internal reads are exempt, and so are internal commands once the shards exist.
func (n *Node) checkCatalog(c *Call, isCommand bool) error {
	err := n.CatalogError()
	if err == nil || c.Forwarded() {
		return nil
	}
	if count, _ := n.Catalog().Sharding(); c.System && (count > 0 || !isCommand) {
		return nil
	}
	return err
}

// tickCatalog proposes the next record that the catalog lacks, and lets the node serve once its keys are recorded.
func (n *Node) tickCatalog() {
	s := &n.catalog
	first := s.first.Load()
	if n.Shards.Count == 0 || first == nil || !first.CaughtUp.Load() || first.stopped() {
		return
	}
	if s.isProposing.Load() || first.Applier.Applied() < s.proposedAt.Load() {
		return
	}
	c, members := n.Catalog(), first.Applier.Membership().ConfState
	if count, _ := c.Sharding(); count == 0 {
		if first.IsLeader() && len(members.GetVoters()) >= n.Shards.Replicas {
			first.proposeToCatalog(n.bootstrapCommand(members.GetVoters()))
		}
		return
	}
	if !s.mayServe.Load() {
		// The first declaration ends the period in which the cluster counts as new; see apply.State.IsNew.
		if n.AwaitsServiceVersion != nil && n.AwaitsServiceVersion() {
			return
		}
		if keys := n.unrecordedKeys(c); len(keys) > 0 {
			first.proposeToCatalog(apply.DeclareKeys(keys))
			return
		}
		s.mayServe.Store(true)
	}
	// Each node records only its own zone, so that different cluster files cannot overwrite each other's values.
	zone := n.Shards.Zones[n.Member]
	isRecorded := c.HasNode(n.Member) && c.Zone(n.Member) == zone
	if !isRecorded && IsMember(members, n.ID()) && !first.Removal.NodeRemoved() {
		first.proposeToCatalog(apply.SetNode(n.Member, zone))
	}
}

// bootstrapCommand returns the command that places all shards on the given voters of group 1.
func (n *Node) bootstrapCommand(voters []uint64) []byte {
	zones, replicaOf := map[uint64]string{}, map[uint64]uint64{}
	for _, id := range voters {
		member := replicaid.Member(id)
		zones[member], replicaOf[member] = n.Shards.Zones[member], id
	}
	shards := placement.Initial(n.Shards, sortedKeys(zones))
	for _, members := range shards {
		for i, member := range members {
			members[i] = replicaOf[member]
		}
	}
	return apply.BootstrapShards(shards, zones)
}

// unrecordedKeys returns the key declarations that c lacks, or as many as fit well within the size limit of a command.
func (n *Node) unrecordedKeys(c *apply.Catalog) map[string]string {
	keys, size := map[string]string{}, 0
	for _, name := range slices.Sorted(maps.Keys(n.Shards.Keys)) {
		if _, ok := c.Keys()[name]; !ok && size < n.CommandBytes/4 {
			keys[name] = n.Shards.Keys[name]
			size += len(name) + len(keys[name])
		}
	}
	return keys
}

// proposeToCatalog proposes a command in group 1 without waiting for it. It bypasses Check, which would return CatalogError.
func (g *Group) proposeToCatalog(command []byte) {
	c := &Call{Group: g, Payload: command, System: true, Waiter: &g.Node.catalog}
	if !g.Node.Disk.logIsFull() && g.Limiter.Reserve(c) == nil {
		g.Node.catalog.isProposing.Store(true)
		g.Propose(c)
	}
}
