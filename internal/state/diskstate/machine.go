package diskstate

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// Options configures a Machine. All fields are optional.
type Options struct {
	// Dropped lists the fields of a newer binary that are skipped if they are unset; see value.Skipping.
	Dropped value.Initial
	// AfterOpen is called when Open has replaced the state.
	AfterOpen func()
	// BeforeClose is called by Close unless the store has failed. It may read the state.
	BeforeClose func()
	// AroundReplace wraps the argument of Replace, which skips commands as Restore does.
	AroundReplace func(reopen func() error) error
	Logger        *slog.Logger
	// NoSync disables fsync, for a temporary state.
	NoSync bool
	// MayEvict sets backing.Scope.MayEvict.
	MayEvict bool
}

// typedMachine is the result of statemachine.NewMachine.
type typedMachine interface {
	statemachine.Machine
	statemachine.Hasher
	backing.Machine
	contract.Leveled
}

// Machine makes the machine of a typed service durable.
//
// Invariants:
//
//   - Between commands, outline.Maps[i] is the only Map that uses the table store.tables[i].
//   - One goroutine at a time calls the methods, unless a method's comment allows any goroutine. Those methods use neither inner
//     nor outline, and the store that they have loaded may be closed at any time.
//   - Every call of inner that may access a table is inside run, which converts the panic of a failed table to an error. That
//     failure is permanent for the store, even if the service recovers the panic.
//   - When Apply succeeds, the tables hold the encoding of every element that the command has changed.
//   - Open, Restore and Install replace the state, outline and store together. No table or Map of the old state may be used
//     afterwards.
type Machine struct {
	// ScrubReads counts the requests that Scrub has sent to the disk. Its caller may reset it.
	ScrubReads atomic.Int64

	inner   typedMachine
	options Options
	host    Host
	// store is nil unless the machine is open. It is atomic for ReadCommit.
	store   atomic.Pointer[store]
	outline *value.Outline
	// largeField holds a string: the name of the largest field outside Maps while those exceed rootBytesWarning, and otherwise "".
	largeField atomic.Value
	// hasWarned is set once LargeFieldWarning has been logged.
	hasWarned bool
	// installing keeps Install apart from ReadCommit and SendFile.
	installing sync.RWMutex
}

var (
	_ statemachine.Durable = (*Machine)(nil)
	_ statemachine.Freezer = (*Machine)(nil)
	_ contract.QuickReader = (*Machine)(nil)
)

// New wraps a machine, or returns the reason why its state cannot be on disk. It accesses no files.
func New(machine statemachine.Machine, o Options) (*Machine, error) {
	inner, ok := machine.(typedMachine)
	if !ok {
		return nil, errors.New("the service was not created with server.New or server.Typed")
	}
	switch state := inner.State().(type) {
	case statemachine.Snapshotter:
		return nil, fmt.Errorf("%T has its own Snapshot and Restore methods", state)
	case statemachine.Freezer:
		return nil, fmt.Errorf("%T has its own Freeze method", state)
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &Machine{inner: inner, options: o, host: noHost{}}, nil
}

// run calls a function that may access the Maps. If a table has failed, now or earlier, run returns that failure. Panics of the
// service propagate.
func (m *Machine) run(call func(*store) error) (err error) {
	s := m.store.Load()
	if s == nil {
		return errNotOpen
	}
	if err := s.scope.Err(); err != nil {
		return err
	}
	defer func() {
		s.scope.IsReadOnly = false
		if failure := s.scope.Err(); failure != nil {
			_ = recover()
			err = failure
		}
	}()
	return call(s)
}

// Apply implements statemachine.Machine.
func (m *Machine) Apply(meta statemachine.Meta, command []byte) (response []byte, err error) {
	err = m.run(func(s *store) error {
		if response, err = m.inner.Apply(meta, command); err != nil {
			return err
		}
		return m.finishWrite(s)
	})
	return response, err
}

// finishWrite encodes the modified elements, and restores the invariant if the command has assigned a Map field.
func (m *Machine) finishWrite(s *store) error {
	before := len(s.dropped)
	m.assignTables(s)
	if len(s.dropped) == before {
		return nil
	}
	// The Map of a dropped table may have been moved into a slice or behind a pointer.
	s.scope.IsReadOnly = true
	return m.outline.CopyIndirectMaps()
}

// assignTables records which table each Map field has, and flushes the modified elements. A field gets a new table if its Map is in
// memory, or is a copy of an earlier field. Tables without a field are dropped.
func (m *Machine) assignTables(s *store) {
	s.scope.Flush()
	isAssigned := func(f *value.MapField, t *table) bool { return t != nil && fieldOf(f).Table() == t }
	if slices.EqualFunc(m.outline.Maps, s.tables, isAssigned) {
		return
	}
	previous, isUsed := slices.Clone(s.tables), map[*table]bool{}
	for i, f := range m.outline.Maps {
		t, isBacked := fieldOf(f).Table().(*table)
		if !isBacked || isUsed[t] {
			t = s.newTable()
			fieldOf(f).MoveTo(bind(f, t))
		}
		s.tables[i], isUsed[t] = t, true
	}
	s.scope.Flush()
	for _, t := range previous {
		if t != nil && !isUsed[t] {
			s.dropped = append(s.dropped, t.id)
		}
	}
}

func fieldOf(f *value.MapField) backing.Field { return f.Map.(backing.Field) }

func bind(f *value.MapField, t *table) backing.Binding {
	return backing.Binding{Table: t, Field: f, Scope: &t.store.scope}
}

// Query implements statemachine.Machine.
func (m *Machine) Query(query []byte) (response []byte, err error) {
	err = m.run(func(s *store) error {
		s.scope.IsReadOnly = true
		response, err = m.inner.Query(query)
		return err
	})
	return response, err
}

// Hash implements statemachine.Hasher. It returns 0 after a failure, which the next command reports.
func (m *Machine) Hash() (sum uint64) {
	_ = m.run(func(s *store) error {
		s.scope.IsReadOnly = true
		sum = m.inner.Hash()
		return nil
	})
	return sum
}

// Snapshot writes the state, including uncommitted changes. It verifies the last commit first.
func (m *Machine) Snapshot(w io.Writer) error {
	return m.run(func(s *store) error {
		if err := m.ReadCommit(func(c *Commit) error { return c.Snapshot(io.Discard) }); err != nil {
			return err
		}
		s.scope.IsReadOnly = true
		return m.inner.Snapshot(w)
	})
}

// Freeze returns a function that writes the last commit. If that finds corruption, the next command or read fails too.
func (m *Machine) Freeze() func(io.Writer) error {
	s := m.store.Load()
	if s == nil {
		return nil
	}
	write := s.freeze()
	return contract.WriteOnce(func(w io.Writer) error {
		return s.guard(func() error { return write(w) })
	})
}

// Commit implements statemachine.Durable. Beyond that contract, it may be retried after [ErrNoSpace] and [contract.ErrCannotSave].
func (m *Machine) Commit(changed []statemachine.Record) error {
	return m.run(func(s *store) error {
		r, err := m.prepareCommit(s)
		if err != nil {
			return err
		}
		return s.commit(r, changed)
	})
}

// prepareCommit finishes the background commit, and encodes the fields outside Maps.
func (m *Machine) prepareCommit(s *store) (*root, error) {
	if _, err := s.finishCommit(); err != nil {
		return nil, err
	}
	s.hasFinishedEarly = false
	s.scope.Flush()
	segments, err := m.encodeFields()
	if err != nil {
		return nil, err
	}
	segments[0] = append(m.inner.SnapshotHeader(), segments[0]...)
	r := &root{suffix: segments[len(s.tables)]}
	for i, t := range s.tables {
		r.tables = append(r.tables, tableRef{prefix: segments[i], position: m.outline.Maps[i].Position, id: t.id, length: t.length,
			deleted: t.deleted})
		t.tombstoneBytes = 0
	}
	return r, nil
}

// UncommittedBytes estimates the memory that the next Commit releases. A small command can change many entries.
func (m *Machine) UncommittedBytes() int {
	if s := m.store.Load(); s != nil {
		return s.changedBytes
	}
	return 0
}

// Quick returns true, so that all reads run in the apply stage, as they do for a state in memory.
func (m *Machine) Quick([]byte) bool { return true }

// View is required by statemachine.Durable. The node never calls it, because every read is Quick.
func (m *Machine) View() func([]byte) ([]byte, error) {
	return func([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }
}

// Close discards uncommitted changes. It waits for running snapshots and for the background commit.
func (m *Machine) Close() error {
	if m.options.BeforeClose != nil {
		_ = m.run(func(s *store) error {
			s.scope.IsReadOnly = true
			m.options.BeforeClose()
			return nil
		})
	}
	if s := m.store.Swap(nil); s != nil {
		s.cancelCompaction()
		return s.close()
	}
	return nil
}

// Unwrap returns the machine that was passed to New.
func (m *Machine) Unwrap() statemachine.Machine { return m.inner }
