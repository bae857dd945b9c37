// Package statemachine has the interfaces that a service implements, and the typed commands that it declares.
//
// A state machine is deterministic: the same commands in the same order give the same state and the same answers on
// every node. It never reads a clock, a random source, a file or the network while it applies; such inputs reach it
// through the command or through [Meta].
//
// Most services declare typed commands with [Write] and [Read], and pass them to server.Typed. A service with its own
// Redis commands implements [StateMachine] and passes it to server.RESP. The node itself drives the byte-level
// [Machine]: [NewMachine] builds one from typed commands, and [Typed] from a StateMachine.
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

// StateMachine is a state machine with commands of type C and answers of type R.
//
// All methods of one machine are called by one goroutine at a time. An error from Apply or Query is the service's
// answer to the client. It is part of the replicated behaviour, not a failure of the node.
//
// To stop a machine that cannot continue (its disk failed, its state is broken), return an error made by [Fatal], or
// panic in Apply. A command that stops the machine does so on every node, and again after a restart, until the nodes
// run a program whose Apply handles it. A panic in Query fails only that read.
type StateMachine[C, R any] interface {
	// Apply executes one committed command and returns its answer. It must copy any part of command that it keeps.
	Apply(meta Meta, command C) (R, error)
	// Snapshot writes the whole state to w.
	Snapshot(w io.Writer) error
	// Restore replaces the whole state by what Snapshot wrote. The machine may hold an older state: drop it before
	// reading, or the node needs memory for both.
	Restore(r io.Reader) error
}

// Querier is an optional capability of a [StateMachine]: it answers commands that only read. A
// machine without it answers reads with [ErrNoQuery].
type Querier[C, R any] interface {
	// Query answers command from the present state and must not change it. Replicated time stands still while nothing
	// is applied, so a lease that has run out since the last command is still in the state. Where that matters, ask
	// with a write, and let its Meta.Time decide, or let a [Waker] remove the lease.
	//
	// A query of server.RESP may compare with time.Now instead, which is correct only if the nodes' clocks are right and
	// always have been. A typed read must not: see [Read].
	Query(command C) (R, error)
}

// Machine is the byte-level interface that the node drives. The node calls all methods of one
// machine from one goroutine at a time.
type Machine interface {
	// Apply executes one committed command. The answer belongs to the caller; command is valid only until Apply returns
	// and must not be modified: the same bytes are sent to other replicas. An error or a panic means that the machine
	// cannot continue: the node stops the group and applies nothing more. The service's own errors belong inside
	// answer.
	Apply(meta Meta, command []byte) (answer []byte, err error)
	// Query answers a read from the present state; an error means the same as in Apply. A panic fails only that read.
	Query(query []byte) (answer []byte, err error)
	// Snapshot writes the whole state to w.
	Snapshot(w io.Writer) error
	// Restore replaces the whole state by what Snapshot wrote.
	Restore(r io.Reader) error
}
