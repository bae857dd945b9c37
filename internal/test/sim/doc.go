// Package sim runs whole clusters on a virtual clock, in one goroutine, from one seed.
//
// A cluster is the code that ships: package drive with the cores and apply stages below it, over
// the real log on vfs.Mem, joined by the real encodings of frames, under faults that the seed draws. What package node adds
// (goroutines, sockets, files) is virtual time here, see process.go and group.go. Snapshots are kept in memory, and of
// handshakes only the refusals are played (registry.go). A host is a member: when it loses its log it comes back in a new life
// (renewal.go, door.go). An operator changes the members of groups and moves leaderships meanwhile. Files named
// invariant_* hold what must be true after every event. The same seed gives the same run:
//
//	go test ./internal/test/sim                                  a small set of seeds
//	go test ./internal/test/sim -run TestSeeds -sim.seeds=5000   so many, from -sim.seed on
//	go test ./internal/test/sim -run TestSeeds -sim.seed=17 -sim.seeds=1
//
// [Run] puts a state machine of somebody else through the same; statemachine/smtest offers it to users.
//
// -sim.seconds is the virtual length of the phase with faults, -sim.faults the kinds of faults to
// run with three nodes ("wipe,kill,change"), -sim.traces where the traces of failures go. -sim.brief
// names violations only, -sim.mutant draws the runs that are to catch a source mutant.
package sim
