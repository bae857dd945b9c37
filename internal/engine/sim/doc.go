// Package sim runs complete clusters on a virtual clock, in one goroutine, from one seed.
//
// A cluster runs the production code: package drive with its cores and apply stages, the real WAL on crashfs.Mem, and the real
// frame encodings. The seed determines the faults. The simulation replaces what package node adds (goroutines, sockets, files)
// with events in virtual time; see process.go and group.go. Snapshots are kept in memory, and handshakes are function calls
// (handshake.go). A host is a member: when it loses its log it rejoins as a new replica (rejoin.go). Meanwhile an operator
// changes memberships and transfers leadership. The files named invariant_* check the invariants after every event. The same
// seed reproduces the same run:
//
//	go test ./internal/engine/sim                                  a small set of seeds
//	go test ./internal/engine/sim -run TestSeeds -sim.seeds=5000   5000 seeds, starting at -sim.seed
//	go test ./internal/engine/sim -run TestSeeds -sim.seed=17 -sim.seeds=1
//	go test ./internal/engine/sim -run TestShardSeeds -sim.shardseeds=1000
//
// [Run] puts a user's state machine through the same simulation; statemachine/smtest exposes it.
//
// -sim.seconds sets the virtual duration of the fault phase, -sim.faults the kinds of faults to inject into three nodes
// ("wipe,kill,change"), and -sim.traces the directory for failure traces. -sim.brief reports violations without minimizing
// them. -sim.mutant selects the runs that are designed to catch a source mutant.
//
// A cluster has one to seven initial members, up to four that join, and one to four groups. faults.go names the faults, and
// scenarios.go combines them. Porcupine checks linearizability. After the faults only a quorum is healed, which must serve within ten
// election timeouts. Then all nodes are healed, and must rejoin and converge. With -v, a run counts rare states.
//
// The simulation does not cover:
//
//   - goroutines, sockets, the encoding of handshakes, wrong addresses, and the code of earlier releases;
//   - restores, forced recovery, and the creation or removal of groups during crashes;
//   - fairness under overload;
//   - the loss of a quorum's fsynced data (but see TestQuorumRollbackIsDetected), of half the disks during a bootstrap, or of the
//     last initial members' disks after a group has moved;
//   - shard keys, the ownership check, watches, the leader balancer and splits, which internal/test/shards tests on servers.
package sim
