// Package statemachine defines the state and the commands of a replicated service.
//
// # Typed services
//
// Most services are a Go struct with methods. [Write] and [Read] turn the methods into commands, which the service and
// its clients share:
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
// [NewError], so that errors.Is works in clients. Returning an error does not roll back a write: check first, then
// modify the state.
//
// # Determinism
//
// Every replica applies the same writes in the same order, and must reach the same state and responses. A command must
// not use a clock, a random source, a file, the network or the iteration order of a Go map. Take the time from [Meta],
// and pass other inputs as arguments. Package smtest and the command connect vet find violations.
//
// # Optional interfaces
//
// A state can implement:
//
//   - [Waker] to run code at a chosen time, for example to expire leases;
//   - [Snapshotter] to encode its own snapshots, and [Freezer] to write them without blocking writes;
//   - [Hasher] to let replicas compare their entire state;
//   - [Versioner] to support the Redis command WATCH per key.
//
// # Other kinds of state machine
//
// Package bolt keeps the state of a typed service on disk; [Durable] and [Commands] let you use another store. A RESP
// service, which defines its own Redis commands, implements [StateMachine] and passes it to server.RESP. Package node
// drives the byte-level [Machine]: [NewMachine] builds one from typed commands, and [Typed] from a StateMachine.
package statemachine

import (
	"io"
	"time"
)

// Meta is the log index and the replicated time of a command.
type Meta struct {
	// Index is the log index of the entry that carried the command. Several commands may share one entry, so Index
	// never decreases but may repeat.
	Index uint64
	// Time is the replicated time, the same on every node. Use it for leases and expiry instead of time.Now. It never
	// goes back, and between two commands it advances at least as much as a monotonic clock. So a lease never outlasts
	// its duration, except briefly when the leader changes. Time is close to the real time as long as most members'
	// clocks are right. If most clocks were ahead once, it stays ahead.
	Time time.Time
}

// StateMachine is a state machine with commands of type C and responses of type R.
//
// All methods of one machine are called by one goroutine at a time. An error from Apply or Query is the service's
// response to the client. It is part of the replicated behaviour, not a failure of the node.
//
// To stop a machine that cannot continue (its disk failed, its state is broken), return an error made by [Fatal], or
// panic in Apply. A command that stops the machine does so on every node, and again after a restart, until the nodes
// run a binary whose Apply handles it. A panic in Query fails only that read.
type StateMachine[C, R any] interface {
	// Apply executes one committed command and returns its response. It must copy any part of command that it keeps.
	Apply(meta Meta, command C) (R, error)
	// Snapshot writes the whole state to w.
	Snapshot(w io.Writer) error
	// Restore replaces the whole state by what Snapshot wrote. The machine may hold an older state: drop it before
	// reading, or the node needs memory for both.
	Restore(r io.Reader) error
}

// Querier is an optional interface of a [StateMachine]: it answers commands that only read. A
// machine without it answers reads with [ErrNoQuery].
type Querier[C, R any] interface {
	// Query answers command from the current state and must not change it. Replicated time does not advance while nothing
	// is applied, so a lease that has expired since the last command is still in the state. Where that matters, ask
	// with a write, and let its Meta.Time decide, or let a [Waker] remove the lease.
	//
	// A query of server.RESP may compare with time.Now instead, which is correct only if the nodes' clocks are right and
	// always have been. A typed read must not: see [Read].
	Query(command C) (R, error)
}

// Machine is the byte-level interface that the node drives. The node calls all methods of one
// machine from one goroutine at a time.
type Machine interface {
	// Apply executes one committed command. The response belongs to the caller; command is valid only until Apply returns
	// and must not be modified: the same bytes are sent to other replicas. An error or a panic means that the machine
	// cannot continue: the node stops the group and applies nothing more. The service's own errors belong inside
	// answer.
	Apply(meta Meta, command []byte) (answer []byte, err error)
	// Query answers a read from the current state; an error means the same as in Apply. A panic fails only that read.
	Query(query []byte) (answer []byte, err error)
	// Snapshot writes the whole state to w.
	Snapshot(w io.Writer) error
	// Restore replaces the whole state by what Snapshot wrote.
	Restore(r io.Reader) error
}
