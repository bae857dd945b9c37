package manual_test

import (
	"io"

	"github.com/connectraft/connect/statemachine"
)

// Meta lets the README show the interface below as package statemachine declares it.
type Meta = statemachine.Meta

type StateMachine[C, R any] interface {
	Apply(meta Meta, command C) (R, error)
	Snapshot(w io.Writer) error // optional, together with Restore
	Restore(r io.Reader) error
}

// Each interface is assignable to the other, so they have the same methods.
var (
	_ StateMachine[string, int]              = statemachine.StateMachine[string, int](nil)
	_ statemachine.StateMachine[string, int] = StateMachine[string, int](nil)
)
