// Package sim runs whole clusters on a virtual clock, in one goroutine, from one seed.
//
// A cluster runs the production code: package drive with the cores and apply stages below it, over the
// real log on crashfs.Mem, connected by the real encodings of frames, under faults that the seed draws. The
// simulation replaces what package node adds (goroutines, sockets, files) with events in virtual time;
// see process.go and group.go. Snapshots are kept in memory, and handshakes are function calls
// (handshake.go). A host is a member: when it loses its log it rejoins as a new replica (rejoin.go).
// Meanwhile an operator changes the members of groups and moves leaderships. The files named
// invariant_* check what must be true after every event. The same seed gives the same run:
//
//	go test ./internal/test/sim                                  a small set of seeds
//	go test ./internal/test/sim -run TestSeeds -sim.seeds=5000   so many, from -sim.seed on
//	go test ./internal/test/sim -run TestSeeds -sim.seed=17 -sim.seeds=1
//	go test ./internal/test/sim -run TestShardSeeds -sim.shardseeds=1000
//
// [Run] puts a user's state machine through the same simulation; statemachine/smtest exposes it.
//
// -sim.seconds is the virtual length of the phase with faults, -sim.faults the kinds of faults to run
// with three nodes ("wipe,kill,change"), -sim.traces where the traces of failures go. -sim.brief names
// violations only, -sim.mutant draws the runs that are meant to catch a source mutant.
package sim
