// Package replica is the deterministic core of one Raft replica.
//
// A [Replica] wraps a raft.RawNode and the state that must change together with it: queued commands, uncommitted
// proposals and pending reads. Like RawNode, it uses no goroutines, locks, clocks or I/O. The caller passes in
// events (Tick, Step, Ack, Propose, Read) and performs the work that [Replica.Ready] returns: sending messages,
// appending to the log, applying entries, serving reads and forwarding commands. The caller is package drive, both
// in production and in the simulation.
//
// Commands and reads are opaque to this package. The caller passes them in as [Proposal] and [Read] values, and
// Ready returns the same values. Reads are batched: a "round" is one ReadIndex request and the reads that it
// serves.
//
// Start with replica.go (input) and ready.go (proposals and output). Each other file adds one feature to raft:
//
//	commands     entry.go, batches.go, envelope.go,  the entry format, and the proposals in each entry
//	             idempotency.go, rewrite.go
//	durability   durable.go                          additional fsync requirements
//	reads        reads.go, lease.go                  ReadIndex batching and leader leases
//	membership   members.go, poll.go, hint.go,       configuration changes that preserve a live quorum
//	             confstate.go
//	leadership   transfer.go, backlog.go,            leadership transfer and the choice of its target, early
//	             suspicion.go, firstelection.go,     elections, a new group's first election, and
//	             quiesce.go                          quiescing idle groups
//	data loss    validate.go, empty.go, compare.go,  message validation, detection of lost entries, and
//	             history.go, heartbeat.go,           skipping the terms that a rollback could reuse
//	             freshterm.go
//	throughput   pace.go, deferred.go, busy.go,      batching of entries, messages and wakeups, and omitting
//	             responders.go, acks.go, watched.go, messages that are not needed
//	             redundant.go
//
// Several of these files give fields of raft's messages an additional meaning. "Additional uses of raft's fields" in
// docs/internals/peer-protocol.md lists them.
package replica
