package statemachine

import (
	"errors"
	"fmt"
	"io"
	"reflect"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/typed/footprint"
	"github.com/connectraft/connect/internal/value"
)

// Snapshotter is an optional interface of the state of typed commands: the state writes and reads its own snapshots.
// Without it, the state is encoded by reflection, so all its fields must be exported.
type Snapshotter interface {
	// Snapshot writes the whole state to w.
	Snapshot(w io.Writer) error
	// Restore reads what Snapshot wrote into a new state.
	Restore(r io.Reader) error
}

// NewMachine builds a [Machine] from a state and its typed commands. newState returns a pointer to the initial state;
// it is called again for each snapshot that is restored.
//
// An unknown command, or one with fields that this binary does not know, stops the machine, as [Typed] says.
func NewMachine[S any](newState func() S, commands ...On[S]) (Machine, error) {
	table, err := NewCommands(commands...)
	m := &machine[S]{newState: newState, commands: table}
	if err := errors.Join(err, m.initState()); err != nil {
		return nil, err
	}
	return m, nil
}

type machine[S any] struct {
	alarm
	newState func() S
	state    S
	whole    *value.Type // the type that state points to; nil = the state is a Snapshotter
	commands *Commands[S]
	tracker  *footprint.Tracker // nil = the state can change unnoticed
	freezer  *value.Freezer     // nil = the state is a Snapshotter
}

var _ Machine = (*machine[*struct{}])(nil)

// initState creates the initial state, and checks that snapshots of it can be written.
func (m *machine[S]) initState() error {
	m.state = m.newState()
	v := reflect.ValueOf(m.state)
	if v.Kind() == reflect.Pointer && v.IsNil() {
		return fmt.Errorf("statemachine: the initial state is a nil %T: want a non-nil pointer", m.state)
	}
	m.reschedule(m.state)
	if _, ok := any(m.state).(Snapshotter); ok {
		return nil
	}
	if v.Kind() != reflect.Pointer {
		return fmt.Errorf("statemachine: the state is a %T: want a pointer, or a type that implements Snapshot and Restore", m.state)
	}
	whole, err := value.Of(v.Type().Elem())
	if err != nil {
		return fmt.Errorf("statemachine: cannot encode the state by reflection; implement Snapshot and Restore: %w", err)
	}
	m.whole, m.tracker = whole, footprint.New(whole, v.Elem())
	m.freezer = value.NewFreezer(whole)
	return nil
}

func (m *machine[S]) Apply(meta Meta, command []byte) ([]byte, error) {
	if m.freezer.LockForCommand() {
		defer m.freezer.Unlock()
	}
	defer m.tracker.AfterCommand()
	if m.wakeIfDue(m.state, meta) {
		m.commands.blocks.advance(meta)
	}
	if typed.IsTick(command) {
		return nil, nil
	}
	if m.isWaker {
		defer m.reschedule(m.state)
	}
	return m.commands.Apply(m.state, meta, command)
}

// Running is [Commands.Running].
func (m *machine[S]) Running() string { return m.commands.Running() }

// Query answers a read. An unknown query fails only that read.
func (m *machine[S]) Query(query []byte) ([]byte, error) {
	if m.freezer.LockForRead() {
		defer m.freezer.Unlock()
	}
	return m.commands.Query(m.state, query)
}

const wholeFormat = typed.StateFormat

func (m *machine[S]) Snapshot(w io.Writer) error {
	if s, ok := any(m.state).(Snapshotter); ok {
		return s.Snapshot(w)
	}
	if m.freezer.LockForRead() {
		defer m.freezer.Unlock()
	}
	if err := m.writeFormat(w); err != nil {
		return err
	}
	return m.whole.Write(w, reflect.ValueOf(m.state).Elem())
}

// writeFormat writes what precedes a state that is encoded by reflection.
func (m *machine[S]) writeFormat(w io.Writer) error {
	_, err := w.Write([]byte{wholeFormat})
	return err
}

func (m *machine[S]) Restore(r io.Reader) error {
	m.state, m.commands.blocks = m.newState(), blocks{}
	if m.tracker != nil {
		m.tracker.SetState(reflect.ValueOf(m.state).Elem())
	}
	if err := m.read(r); err != nil {
		return err // do not call NextWake on a partly restored state
	}
	m.reschedule(m.state)
	return nil
}

// read reads what Snapshot has written into a new state.
func (m *machine[S]) read(r io.Reader) error {
	if s, ok := any(m.state).(Snapshotter); ok {
		return s.Restore(r)
	}
	var format [1]byte
	if _, err := io.ReadFull(r, format[:]); err != nil {
		return fmt.Errorf("statemachine: read snapshot: %w", err)
	}
	if format[0] != wholeFormat {
		return fmt.Errorf("statemachine: unsupported snapshot format %d: this binary supports format %d", format[0], wholeFormat)
	}
	err := m.whole.Read(r, reflect.ValueOf(m.state).Elem())
	if errors.Is(err, value.ErrMalformed) {
		return fmt.Errorf("statemachine: this program cannot decode the snapshot; run the version that wrote it: %w", err)
	}
	return err
}
