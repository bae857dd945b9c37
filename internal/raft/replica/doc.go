// Package replica is the pure core of one raft replica: events in, effects out.
//
// A [Replica] owns a raft.RawNode and the state that must change together with it: queued commands, the log positions
// of proposed commands, and read rounds. It has no goroutine, clock, random source, file, socket or lock. The caller
// feeds it events (Tick, Step, Ack, Propose, Read ...) and carries out the effects that [Replica.Ready] returns:
// messages for peers, an append for the log, entries to apply, reads that may run, commands to forward. The caller is
// package drive, both in a real node and in the simulation.
//
// Commands and reads are opaque here: the caller passes its own values through the [Proposal] and [Read] interfaces
// and gets the same values back in the effects.
//
// Start with replica.go (events) and ready.go (the queue of commands, and effects). The other files each add one thing
// to raft:
//
//	commands     entry.go, batches.go                      the format of an entry, and which commands it carries
//	durability   durable.go                                what waits for a sync, beyond raft's own rules
//	reads        reads.go, lease.go                        rounds of ReadIndex, and the leader's lease
//	members      members.go, poll.go, hint.go, foresee.go  membership changes that keep the group able to elect a leader
//	leadership   transfer.go, quiesce.go                   transfers, and idle groups
//	lost data    gate.go, empty.go, compare.go,            checks of messages, for what raft takes on trust
//	             history.go, heartbeat.go
//	throughput   pace.go, deferred.go, busy.go,            fewer entries, messages and wake-ups
//	             responders.go, acks.go
package replica
