// Package shards decides which nodes store each shard, and starts and evicts replicas accordingly. A shard is a Raft group. Group 1
// lists all nodes, and replicates the catalog, which defines the shards. Each node has a [Manager] with five parts:
//
//	part       file         job                                                    runs on
//	registrar  catalog.go   records the shards, keys and zones in the catalog      the first event loop
//	gossip     gossip.go    merges the reports of all nodes into the shard map     the first event loop
//	planner    planner.go   on group 1's leader, plans moves from the shard map    the first event loop
//	stepper    step.go      on a shard's leader, validates and proposes one step   the shard's event loop
//	Replicas   replicas.go  starts and evicts (eviction.go) the local replicas     the caller of Step
//
// The shard map may be stale. It only triggers steps and evictions, which are then checked against the shard's own membership.
//
// The package reads what drive.Node and its groups publish. It may send frames, propose in group 1, set the node's catalog and shard map,
// let the node serve, change a shard's members and leader, write tombstones and compact evicted logs.
// It uses a Raft core only inside Group.Do, and other files only through [Host]. Package drive
// calls it through drive.ShardManager. It has no goroutines, locks or clocks, so the simulation runs the same code.
//
// Initial members compare their shard and replica counts before the bootstrap, because the first leader's file would otherwise decide.
// Only group 1's first command can create shards, so that adding [shards] later cannot hide data. Peers, addresses and rejoin use only
// group 1.
package shards
