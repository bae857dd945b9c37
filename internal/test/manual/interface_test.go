package manual_test

import (
	"io"

	"github.com/connectraft/connect/statemachine"
)

// Meta lets the README show the interface below as package statemachine declares it.
type Meta = statemachine.Meta

type StateMachine[C, R any] interface {
	Apply(meta Meta, command C) (R, error)
	Snapshot(w io.Writer) error
	Restore(r io.Reader) error
}

// The interface is assignable to its original and back, so they have the same methods.
var (
	_ StateMachine[string, int]              = statemachine.StateMachine[string, int](nil)
	_ statemachine.StateMachine[string, int] = StateMachine[string, int](nil)
)
