package statemachine

import (
	"io"
	"reflect"
)

// Freezer is an optional capability of a state, or of a [StateMachine]: it lets the node write snapshots while it
// applies commands. Without it, no command is applied while Snapshot runs.
type Freezer interface {
	// Freeze returns quickly with a function that writes, like Snapshot, the state as it is now. The function runs
	// concurrently with later commands, so they must not modify what it reads; a copy-on-write tree such as
	// github.com/tidwall/btree ensures that. The function is called at most once. If it is nil, the node calls
	// Snapshot.
	Freeze() (write func(w io.Writer) error)
}

// FreezeOf freezes a state that can be frozen, and returns nil for any other.
func FreezeOf(state any) (write func(w io.Writer) error) {
	if f, ok := state.(Freezer); ok {
		return f.Freeze()
	}
	return nil
}

func (t *wrapped[C, R]) Freeze() func(io.Writer) error { return FreezeOf(t.machine) }

// Freeze freezes the state by its own method, or copies one that consists of Maps.
func (m *machine[S]) Freeze() func(io.Writer) error {
	if write := FreezeOf(m.state); write != nil {
		return write
	}
	if m.whole == nil || !m.whole.CanFreeze() {
		return nil
	}
	frozen := m.whole.Freeze(reflect.ValueOf(m.state).Elem())
	return func(w io.Writer) error { return m.writeWhole(w, frozen) }
}
