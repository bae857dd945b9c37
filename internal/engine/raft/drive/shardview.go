package drive

import (
	"cmp"
	"fmt"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/shard"
)

// ShardManager is the part of internal/engine/cluster/shards that the stages call. No method blocks.
type ShardManager interface {
	// Tick runs on the first event loop at every tick, and UpdateGossip after Node.GossipSoon.
	Tick()
	UpdateGossip()
	// OnPeerUp is called from any goroutine when a peer is heard after a silence or a restart.
	OnPeerUp()
	// OnCatalog runs in the apply stage of group 1 for each new catalog. An error stops the node.
	OnCatalog(first *Group, c *apply.Catalog) error
	// NotServingError returns why the manager has not called Node.StartServing yet. Any goroutine may call it.
	NotServingError() error
}

// shardView is what the ShardManager has published, so that calls are checked and routed without it.
type shardView struct {
	shardMap atomic.Pointer[placement.Map]
	catalog  atomic.Pointer[apply.Catalog]
	mayServe atomic.Bool
	// loop is the first event loop. isUrgent is set if it must update the gossip without waiting for a tick.
	loop     *Loop
	isUrgent atomic.Bool
}

// ShardMap returns this node's view of where the shards are. Any goroutine may call it.
func (n *Node) ShardMap() *placement.Map {
	if m := n.shardView.shardMap.Load(); m != nil {
		return m
	}
	return &placement.Map{}
}

// SetShardMap publishes a shard map, and wakes the dispatchers whose leader has changed.
func (n *Node) SetShardMap(next *placement.Map) {
	m := n.ShardMap()
	n.shardView.shardMap.Store(next)
	for _, id := range shard.Groups(n.Shards.Count) {
		if dispatcher := n.dispatchers[id]; dispatcher != nil && next.Shards[id].Leader != m.Shards[id].Leader {
			dispatcher.Events.Post(Event{Kind: EventStep})
		}
	}
}

// GossipSoon makes the first event loop call UpdateGossip in its next iteration, so that dispatchers find a new leader without delay.
// Any goroutine may call it.
func (n *Node) GossipSoon() {
	if !n.shardView.isUrgent.Swap(true) {
		n.shardView.loop.env.Kick()
	}
}

var emptyCatalog apply.Catalog

// Catalog returns the catalog as applied on this node. It is never nil. If it has shards, they agree with Options.Shards.
func (n *Node) Catalog() *apply.Catalog { return cmp.Or(n.shardView.catalog.Load(), &emptyCatalog) }

// SetCatalog publishes a catalog that agrees with the configuration.
func (n *Node) SetCatalog(c *apply.Catalog) { n.shardView.catalog.Store(c) }

// observeCatalog passes group 1's catalog to the node, which starts and removes groups to match it.
func (a *Applier) observeCatalog() {
	if a.group.ID != apply.FirstGroup || a.stopIfMisconfigured() != nil {
		return
	}
	n, c := a.group.Node, a.state.Catalog()
	n.first.Store(a.group)
	if c != n.shardView.catalog.Load() && n.ShardManager != nil {
		if err := n.ShardManager.OnCatalog(a.group, c); err != nil {
			n.Process.Fail(err)
			return
		}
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

// StartServing makes CatalogError return nil from now on.
func (n *Node) StartServing() { n.shardView.mayServe.Store(true) }

// CatalogError returns why a node of a sharded cluster does not serve its clients yet, or nil. The error wraps ErrNoLeader, so that
// clients retry. The node still replicates, and serves the calls that other nodes forward.
func (n *Node) CatalogError() error {
	if n.Shards.Count == 0 || n.shardView.mayServe.Load() {
		return nil
	}
	return n.ShardManager.NotServingError()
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
