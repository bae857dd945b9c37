// Package statemachine defines the state and the commands of a replicated service.
//
// # State machines
//
// Implement [Applier] with your own command and response types, and [Querier] for reads. Connect then writes the snapshots. To write
// them yourself, implement all of [StateMachine]. Package server runs the machine on each node, and package client calls it:
//
//	func main() { server.Main(server.New(NewTally)) }
//
//	votes, err := client.For[Vote, int](c).Apply(ctx, Vote{Name: "ann"})
//
// # Typed services
//
// Declare commands separately to give each its own types. [Write] and [Read] turn the methods of a struct into
// commands, which the service and its clients share:
//
//	type Counter struct{ Value int }
//
//	func NewCounter() *Counter { return new(Counter) }
//
//	func (c *Counter) add(_ statemachine.Meta, n int) (int, error) {
//		c.Value += n
//		return c.Value, nil
//	}
//
//	func (c *Counter) get(struct{}) (int, error) { return c.Value, nil }
//
//	var (
//		Add = statemachine.Write("add", (*Counter).add)
//		Get = statemachine.Read("get", (*Counter).get)
//	)
//
// Package server runs them on each node:
//
//	func main() { server.Main(server.Typed(NewCounter, Add, Get)) }
//
// [Command.Call] sends a command through a client.Client or an embedded server.Server. [Command.Watch] yields the
// response of a read each time it changes:
//
//	value, err := Add.Call(ctx, c, 2)
//	for value, err := range Get.Watch(ctx, c, struct{}{}) { … }
//
// Connect encodes arguments, responses and snapshots by reflection, so their fields must be exported. [Command] lists
// the supported types and how they may change between versions. Keep large collections in a [Map]. Declare errors with
// [NewError], so that errors.Is works in clients. Declare [Atomic], so that a write which returns an error
// changes nothing.
//
// A typed service, or an [Applier] whose snapshots Connect writes, can also use:
//
//   - [Table] and [Index] to look up and page rows by secondary keys;
//   - [Timers] and [Timer] to run code at a deadline;
//   - [Leases] and [Lease] for locks, elections and claimed jobs;
//   - [Outbox] and [Effect] to call other systems after a write;
//   - [Feed] and [ReadFeed] to publish ordered events;
//   - [Upgrade] to change its behavior at the same log position on every replica;
//   - [Command.Key] to partition the state into shards, in a typed service only;
//   - the setting state.storage = "disk" to keep its Maps on disk.
//
// # Determinism
//
// Every replica applies the same writes in the same order, and must reach the same state and responses. A command must
// not use a clock, a random source, a file, the network or the iteration order of a Go map. Take the time from [Meta],
// and pass other inputs as arguments. Package smtest and the command connect vet find violations.
//
// # What a snapshot preserves
//
// The state may contain the types that [Command] lists. A marshaler is a type with MarshalBinary or MarshalText and the matching
// unmarshal method. "What the state may contain" in docs/state-rules.md has the rules, and these are the details:
//
//   - Nil and empty slices and Go maps stay distinct in commands, responses and snapshots, unless a marshaler merges them. JSON's
//     omitempty, URL parameters and Redis arguments can also lose the difference.
//   - Pointers, Go maps and nested Maps stay shared. A restore gives separate copies to slices that share elements,
//     to a Go map type that is a marshaler, and to references inside a marshaler. To share a marshaler, share a pointer to it.
//   - A pointer may refer to a field of its own struct, as in o.Modified = &o.Created, if that struct is the state or the target
//     of a pointer. Snapshots fail for any other pointer into a struct or slice of the state, for a cycle, and for a nested copy
//     of a [Map] that is still a field of the state. If the shared value never changes, tag the field with the pointer or the copy
//     snapshot:"unchecked" to accept that a restart separates them. The tag does not change the stored type.
//   - A marshaler must preserve everything that commands depend on; a 4-byte net.IP argument arrives with 16 bytes. Its unmarshal
//     method must replace the value, not merge into it. In the state, these marshalers are restored exactly: booleans, numbers,
//     strings, bytes, big.Float (except Acc), structs whose fields are all exported booleans, numbers, strings or times, and
//     types such as type Day time.Time. Any other keeps only what its methods write.
//   - A time keeps a zone from time.LoadLocation or time.FixedZone. time.Local is stored as UTC. So are the deadlines of timers,
//     and the times in arguments, responses, the arguments of effects, and rows that the constructor adds to a Map on disk. A
//     time in the key of a Go map must be in UTC.
//   - A zone is stored by name, so snapshots fail for a name that time.LoadLocation does not know. The tag snapshot:"unchecked"
//     stores only the offset. Package server embeds time/tzdata, and a program that uses only package node should import it. A
//     host's own zone files take precedence.
//
// Zones, sharing and exact marshalers require format level 14. A pointer to a field of its own struct, and a type that is defined as
// a time.Time, require level 15. Each member replaces its snapshot after a level is activated.
//
// # Snapshot pauses
//
// A node writes the snapshot of a state in memory concurrently with commands, within these limits:
//
//   - Numbers, strings, times, and structs, arrays or Maps of them are plain data. It has no limit, and never delays commands.
//   - Commands wait while one Map element with slices, maps, pointers, Maps or marshalers is encoded. The limit is 32 MiB per
//     element, and for all elements that one write accesses, counting about 100 bytes per element or reference.
//   - Commands wait while the slices, Go maps, pointers and marshalers outside Maps are encoded. The limit is 1 MiB in total, and
//     65,536 entries per map.
//
// Beyond a limit, the node logs the field and uses blocking snapshots until it restarts. Members then take turns, unless the
// pause is under a quarter of the election timeout. Clients notice such a short pause, and any pause of a single-node cluster.
// During its turn, a member forwards reads to the leader, and its /readyz returns 503. AtLeast and Stale(0) reads wait, except
// that the Go client tries another node. If only Go maps of plain data are too large, a member pauses just to copy them, provided
// that its heap with the copy is within 60 % of its memory limit.
//
// A background snapshot keeps a replaced or deleted Map element in memory until it has written it. If a write obtains an element
// that is not plain data meanwhile, even with Scan or DeleteFunc, its encoding and the memory that it refers to stay until the
// snapshot ends. Setting such an element costs about 64 bytes until then.
//
// Background snapshots cannot detect subslices, unchecked pointers into a slice or struct, or memory that marshalers share, and
// may capture later changes to them. If Map elements have these, force blocking snapshots with a [Freezer] that returns nil.
//
// # Optional interfaces
//
// A StateMachine, or the state of a typed service, can implement:
//
//   - [Waker] to run code at a chosen time, where Timers are not available;
//   - [Snapshotter] to encode its own snapshots, and [Freezer] to write them without blocking writes;
//   - [Hasher] to let replicas compare their entire state;
//   - [Versioner] to support the Redis command WATCH per key.
//
// A StateMachine that keeps its state in its own database implements [Store].
//
// # Other kinds of state machine
//
// A RESP service defines its own commands in the Redis protocol (RESP): it implements [StateMachine] and runs with server.RESP.
// Package node works with the byte-level [Machine] interface. [NewMachine] builds a Machine from typed commands, and
// [FromStateMachine] builds one from a StateMachine. Package bolt, [Durable] and [Commands] are for services that need direct
// access to a storage engine.
package statemachine

import (
	"io"
	"time"
)

// Meta describes the context of a command. It is the same on every replica and in every replay.
//
// Replicated time follows the majority of clocks, so one wrong clock is harmless, except in a single-node cluster. A node logs a
// warning if its clock is over a second off. After Time has jumped ahead, skipped timers and retention are due within a second,
// and effects are checked against MaxAge after their next attempt. Once the clocks are corrected, durations are right again, but
// Time and the times of a point-in-time restore stay ahead, so wall-clock deadlines pass early. A restart then delays timers by
// the group's downtime plus at most 10 s.
//
// If pausing a virtual machine stops both its wall clock and its monotonic clock, the node detects the pause only at the next
// heartbeat from a peer. Until then, it may serve Lease and Stale reads from its state before the pause.
type Meta struct {
	// Index is the log index of the entry that carried the command. Several commands may share one entry, so Index
	// never decreases but may repeat.
	Index uint64
	// Time is the replicated time, the same on every node. Use it for leases and expiry instead of time.Now. Time never decreases,
	// and runs at least as fast as the leader's monotonic clock. A lease may therefore expire early, but not late, except briefly
	// during a leader change. Time is close to wall-clock time as long as a majority of members have accurate clocks. If a majority
	// of clocks jump ahead, Time stays ahead even after they are corrected.
	Time time.Time
	// Version is the service version that was active at this point of the log. It is 1 until an [Upgrade] is activated.
	Version int
	// Group is the ID of the Raft group that applies the command.
	Group uint64
}

// Applier is a [StateMachine] whose Snapshot and Restore methods are optional. Serve it with server.New.
//
// Without those methods, Connect encodes the machine like the state of a typed service. The machine must then be a pointer, and its
// fields must be exported. Snapshots store fields by position, so add new ones only at the end; [Command] has the rules.
// The methods cannot be added or removed once a snapshot exists.
//
// Apply needs a pointer receiver, and so does Restore, unless the machine is a map or has no fields.
// [NewMachine] states an exception for Apply, as for any write.
type Applier[C, R any] interface {
	// Apply executes one committed command and returns its response. It must copy any part of command that it retains.
	Apply(meta Meta, command C) (R, error)
}

// StateMachine is a state machine with commands of type C and responses of type R, which writes its own snapshots. Serve it with
// server.New. To let Connect write the snapshots, implement only [Applier].
//
// All methods of one machine are called by one goroutine at a time. An error from Apply or Query is the service's
// response to the client. It is part of the replicated behaviour, not a failure of the node.
//
// To stop a machine that cannot continue (its disk failed, its state is broken), return an error wrapped with [Fatal],
// or panic in Apply. A command that stops the machine does so on every node, and again after a restart, until the nodes
// run a binary whose Apply handles it. A panic in Query fails only that read.
type StateMachine[C, R any] interface {
	// Apply executes one committed command and returns its response. It must copy any part of command that it retains.
	Apply(meta Meta, command C) (R, error)
	// Snapshot writes the whole state to w.
	Snapshot(w io.Writer) error
	// Restore replaces the whole state with the snapshot in r. With server.New, it is called on a new machine, unless
	// that is a [Store].
	//
	// Clear the state before decoding, including the values that the constructor has set. Gob omits zero fields, and gob
	// and JSON merge into existing maps, so a counter that had reached zero would regain its initial value, and a deleted
	// key would return. Clearing first also avoids holding two states in memory.
	Restore(r io.Reader) error
}

// Querier is an optional interface of a [StateMachine] that serves read-only commands. Without it, reads fail with
// [ErrNoQuery].
type Querier[C, R any] interface {
	// Query executes a read-only command, and must not modify the state. Replicated time advances only when a command is
	// applied, so Query may see a lease that has expired since the last write. To avoid this, remove expired leases with a
	// [Waker], or check the lease against Meta.Time in a write.
	//
	// A RESP service may call time.Now in Query, but the result is correct only if the nodes' clocks have always been
	// accurate. With server.New, Query must not call time.Now; see [Read].
	Query(command C) (R, error)
}

// Machine is the byte-level interface that the node drives. The node calls all methods of one
// machine from one goroutine at a time.
type Machine interface {
	// Apply executes one committed command. The response belongs to the caller; command is valid only until Apply returns
	// and must not be modified: the same bytes are sent to other replicas. An error or a panic means that the machine
	// cannot continue: the node stops the group and applies nothing more. Application errors must be encoded in the
	// response instead.
	Apply(meta Meta, command []byte) (answer []byte, err error)
	// Query executes a read on the current state; an error means the same as in Apply. A panic fails only that read.
	Query(query []byte) (answer []byte, err error)
	// Snapshot writes the whole state to w.
	Snapshot(w io.Writer) error
	// Restore replaces the whole state with the snapshot in r.
	Restore(r io.Reader) error
}
