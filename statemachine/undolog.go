package statemachine

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/undo"
	"github.com/connectraft/connect/internal/state/value"
)

// largeUndoBytes is the size of the copies for one write above which the server logs a warning.
const largeUndoBytes = 256 << 10

// undoLog rolls back an atomic write. It saves the state's struct and the memory that this refers to. Maps record their own changes;
// see mapundo.go. A rollback runs in this order:
//
//  1. Saved memory is restored in place, which also repairs its aliases.
//  2. The struct is restored, which returns moved and replaced Maps to their fields.
//  3. Derived data, such as the firing order of timers, is repaired.
//  4. On disk, live elements are discarded, and a savepoint restores the uncommitted changes of the tables.
//  5. In memory, each Map reverts its recorded entries, newest first. These are ordinary updates, so a frozen clone is not affected.
//
// Invalidations of watched reads are not retracted: those reads run again.
type undoLog struct {
	state, saved reflect.Value
	layout       *undo.Layout
	maps         []*mapUndo
	// warn is called for the first write whose copies are large. It may be nil.
	warn func(command string, bytes int)

	isActive bool
	audit    *typed.Audit
	// disk is nil unless the Maps are on disk.
	disk *backing.Scope
	// mu guards memory, because a write may read from several goroutines.
	mu     sync.Mutex
	memory undo.Memory
	// onRollback repairs derived data. onCommit holds the notifications that cannot be retracted.
	onRollback, onCommit []func()
}

// initUndo creates the undo log for a new state, if the service is atomic.
func (m *machine) initUndo() error {
	if !slices.ContainsFunc(m.commands.rules, func(r *rule) bool { return r.isAtomic }) {
		return nil
	}
	if _, isFreezer := m.state.(Freezer); isFreezer || m.stateType == nil {
		return errors.New("atomic writes require a state that Connect encodes: remove its Snapshot and Freeze methods")
	}
	state, builder := reflect.ValueOf(m.state).Elem(), &undo.Builder{IsMap: value.IsSorted}
	u := &undoLog{state: state, saved: reflect.New(state.Type()).Elem(), layout: builder.State(state.Type())}
	for _, f := range m.stateType.Outline(state).Maps {
		_, key, elem := f.Map.Types()
		if key.Kind() == reflect.Float32 || key.Kind() == reflect.Float64 { // setting NaN replaces an arbitrary key
			return fmt.Errorf("atomic writes: %s: floating-point keys cannot be rolled back; use integers", f.Name)
		}
		u.maps = append(u.maps, newMapUndo(u, f.Map.(anyMap), builder.Element(elem, f.Name+"[]")))
	}
	if builder.Err != nil {
		return fmt.Errorf("atomic writes: %w", builder.Err)
	}
	if previous := m.commands.undo; previous != nil {
		u.warn = previous.warn
	}
	m.commands.undo = u
	return nil
}

// OnLargeUndoLog sets a function that is called once if an atomic write copies much memory. It is for package server.
func (m *machine) OnLargeUndoLog(warn func(command string, bytes int)) {
	if m.commands.undo != nil {
		m.commands.undo.warn = warn
	}
}

func (u *undoLog) begin(audit *typed.Audit) {
	u.audit = audit
	for _, m := range u.maps {
		m.begin()
		if m.state.disk != nil {
			u.disk = m.state.disk.Scope
		}
	}
	if u.disk != nil {
		u.disk.Begin()
	}
	u.saved.Set(u.state)
	// layout was built from the type of state, and omits its Maps. Save copies only what the struct refers to; saved has the struct.
	u.memory.Save(u.layout, u.state.Addr().UnsafePointer())
	u.isActive = true
}

// end keeps the changes since begin, or rolls them back.
func (u *undoLog) end(command string, rollsBack bool) {
	u.isActive = false
	if u.audit != nil {
		u.auditCopies()
	}
	if rollsBack {
		u.memory.Restore()
		u.state.Set(u.saved) // also returns moved and replaced Maps to their fields
		for _, repair := range slices.Backward(u.onRollback) {
			repair()
		}
	} else {
		for _, notify := range u.onCommit {
			notify()
		}
	}
	if u.disk != nil {
		u.disk.End(rollsBack)
	}
	for _, m := range u.maps {
		m.end(rollsBack)
	}
	if u.memory.Bytes > largeUndoBytes && u.warn != nil {
		u.warn(command, u.memory.Bytes)
		u.warn = nil
	}
	u.saved.SetZero() // would keep a replaced Map in memory
	u.memory.Reset()
	u.disk, u.onRollback, u.onCommit = nil, undo.Truncate(u.onRollback), undo.Truncate(u.onCommit)
}
