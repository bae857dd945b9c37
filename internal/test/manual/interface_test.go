package manual_test

import (
	"io"

	"github.com/connectraft/connect/statemachine"
)

// Meta lets the README show the interfaces below as package statemachine declares them.
type Meta = statemachine.Meta

type Applier[C, R any] interface {
	Apply(meta Meta, command C) (R, error)
}

type StateMachine[C, R any] interface {
	Apply(meta Meta, command C) (R, error)
	Snapshot(w io.Writer) error
	Restore(r io.Reader) error
}

// Each interface is assignable to its original and back, so they have the same methods.
var (
	_ Applier[string, int]              = statemachine.Applier[string, int](nil)
	_ statemachine.Applier[string, int] = Applier[string, int](nil)

	_ StateMachine[string, int]              = statemachine.StateMachine[string, int](nil)
	_ statemachine.StateMachine[string, int] = StateMachine[string, int](nil)
)
