// Package contract is all that the engine knows of a state machine. Package statemachine declares
// the same interfaces for users and documents their rules, and package adapter connects the two.
//
// The engine finds optional methods by asserting an interface. A failed assertion only turns a
// feature off, so every implementation must have a compile-time check.
package contract

import (
	"errors"
	"io"
	"time"
)

// Meta has the fields of statemachine.Meta.
type Meta struct {
	Index   uint64
	Time    time.Time
	Version int
	Group   uint64
}

// Machine is statemachine.Machine with this package's Meta.
type Machine interface {
	Apply(meta Meta, command []byte) (response []byte, err error)
	Query(query []byte) (response []byte, err error)
	Snapshot(w io.Writer) error
	Restore(r io.Reader) error
}

// Layered is a Machine that consists of several machines, each of which wraps the next.
type Layered interface {
	// Inner returns the machine that layer wraps, or nil. The first layer is the receiver.
	Inner(layer any) any
}

// As returns the outermost layer of machine that implements the interface T, or nil.
func As[T any](machine Machine) T {
	found, ok := machine.(T)
	layers, isLayered := machine.(Layered)
	for layer := any(machine); isLayered && !ok && layer != nil; {
		layer = layers.Inner(layer)
		found, ok = layer.(T)
	}
	return found
}

// Durable has the methods of statemachine.Durable, so it needs no adapter.
type Durable interface {
	Open(dir string) ([]Record, error)
	Commit(changed []Record) error
	View() (query func(query []byte) (response []byte, err error))
	Close() error
}

// Record is the same type as statemachine.Record.
type Record = struct{ Key, Value []byte }

// ErrCorrupt is statemachine.ErrCorrupt.
var ErrCorrupt = errors.New("statemachine: on-disk state is corrupt")

// ErrCannotSave is the error of a snapshot or a commit that would lose data, because of a value in
// the state. The machine remains usable, and a write may correct the value.
var ErrCannotSave = errors.New("the state cannot be saved")

// QuickReader is a statemachine.Durable that predicts the cost of its reads. A read normally uses
// View, which sees only committed data, so it may have to wait for the next Commit. If Quick
// returns true, the node instead calls Query between two commands, which blocks writes meanwhile.
type QuickReader interface{ Quick(query []byte) bool }

// ReplayChecker is a machine that checks whether its replay reproduces what the previous binary has acknowledged.
type ReplayChecker interface {
	// AfterEntry is called after each log entry, with its replicated time. An error stops the replica.
	AfterEntry(index uint64, clock int64) error
	// CheckEnd returns the index of the last entry that may fail the check, or 0. No state before it should be stored, because the
	// previous binary must be able to start with its data.
	CheckEnd() uint64
	// MarkUnstable reports the fields of the state that differ between members with the same binary, and whether results do.
	MarkUnstable(fields []string, hasResults bool)
	// SetStanding is called after each comparison with a peer. hasQuorum is set if a quorum of voters is
	// known to run this binary.
	SetStanding(hasQuorum, isOutvoted bool)
	// ZoneData returns the version of the time zone database that the process uses.
	ZoneData() string
}

// RunningReporter is a machine that reports the name of the command that it is applying.
type RunningReporter interface{ Running() string }

// FailedResponse is the first byte of a typed response that is an application error.
const FailedResponse = 1

// IsError reports whether a typed or RESP response is an application error.
func IsError(response []byte) bool {
	return len(response) > 0 && (response[0] == FailedResponse || response[0] == '-')
}
