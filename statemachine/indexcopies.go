package statemachine

import (
	"maps"
	"math"
	"reflect"
	"slices"
	"sync/atomic"
	"unsafe"

	"github.com/connectraft/connect/internal/state/tree"
	"github.com/connectraft/connect/internal/state/undo"
	"github.com/connectraft/connect/internal/state/value"
)

// rowCopies holds the copies of a rowLog from contract.ReferencesFormat, and restores rows from them.
//
// A refused Put must not erase an accepted change, which the command may have made to any memory that
// it can also reach without the refused row. So only a row's own memory is restored entirely. In shared
// memory, a field is restored only if the row's index keys need that. Memory is shared if it is reached:
//
//   - from another row that the command has accessed,
//   - from an element of another Map that it has accessed, or from a field of the state,
//   - or through a pointer of a row that the command has stored successfully.
//
// The second case excludes a pointer to the row itself, except in an element that the command has
// accessed later than the row. A command often finds its row through such a pointer.
type rowCopies struct {
	state *value.Outline
	graph undo.Graph
	// latest has the record with the copy of each row. It has left the ring only if the row is outdated.
	latest map[rowID]*savedRow
	// others holds the first loggedRows accesses to other Maps. hasUnknownOthers is set if there were
	// more, or a DeleteFunc. All memory behind a row's pointers then counts as shared.
	others           []otherElement
	hasUnknownOthers atomic.Bool
}

// otherElement points to a copy of an element that may share memory with rows.
type otherElement struct {
	field *value.MapField
	elem  unsafe.Pointer
}

// save completes the record of a new access, whose element is at row. A row keeps its copy until it
// is stored or deleted.
func (c *rowCopies) save(r *savedRow, row unsafe.Pointer) {
	if c.latest == nil {
		c.latest = map[rowID]*savedRow{}
	}
	earlier := c.latest[r.id]
	c.latest[r.id], r.othersBefore = r, len(c.others)

	if earlier != nil && !r.isUpdate {
		r.copies, r.number, r.othersBefore = earlier.copies, earlier.number, earlier.othersBefore
		r.isUpdate, earlier.copies = earlier.isUpdate, nil
	} else if earlier != nil {
		c.graph.Release(earlier.copies)
		earlier.copies = nil
	}
	if r.copies == nil && !r.isDeleted {
		r.copies = c.graph.Save(r.link.elem, row, r.isUpdate)
	}
}

// release frees the copy of a record that leaves the ring.
func (c *rowCopies) release(r *savedRow) {
	if len(c.latest) > 0 && c.latest[r.id] == r {
		delete(c.latest, r.id)
	}
	c.graph.Release(r.copies)
	r.copies = nil
}

// forget ends a command that has made this many accesses. Its records must still be released.
func (c *rowCopies) forget(accesses int) {
	if accesses > reusedRows {
		c.latest = nil
	}
	clear(c.latest)
	c.others = undo.Truncate(c.others)
	c.hasUnknownOthers.Store(false)
}

// outdatedRow is a row that no longer matches its index entries.
type outdatedRow struct {
	*savedRow
	changes []*undo.Change
}

// restore makes the rows match their index entries again. accessed holds the records in the ring.
func (c *rowCopies) restore(accessed []*savedRow) {
	var outdated []outdatedRow
	var stored []*savedRow
	for _, r := range slices.SortedFunc(maps.Values(c.latest), newestFirst) {
		if r.isOutdated() {
			outdated = append(outdated, outdatedRow{r, c.graph.Changes(r.copies)})
		} else if r.isUpdate {
			stored = append(stored, r)
		}
	}
	if len(outdated) == 0 {
		return
	}

	ranks, isUndone := c.findShared(accessed, outdated), map[*undo.Change]bool{}
	for _, r := range outdated {
		var shared []*undo.Change
		for _, change := range r.changes {
			if !c.isShared(change, r.savedRow, ranks) {
				change.Undo()
			} else if !isUndone[change] {
				shared = append(shared, change)
			}
		}

		// A successful Put has accepted a key behind a pointer if its own row now differs.
		needed := r.undoNeeded(shared)
		isIndirect := func(change *undo.Change) bool { return !change.IsIn(r.copies) }
		if slices.ContainsFunc(needed, isIndirect) && slices.ContainsFunc(stored, (*savedRow).isOutdated) {
			redoAll(needed)
			continue
		}
		for _, change := range needed {
			isUndone[change] = true
		}
	}
}

// findShared returns the targets that the command can reach without passing through an outdated row.
// Their rank is the position of the last such access in others, from 1. Rows rank above all of those,
// and the fields of the state below.
func (c *rowCopies) findShared(accessed []*savedRow, outdated []outdatedRow) map[unsafe.Pointer]int {
	var types []reflect.Type
	hasIndirect := false
	for _, r := range outdated {
		for _, change := range r.changes {
			if _, of := change.Target(); of != nil && !slices.Contains(types, of) {
				types = append(types, of)
			}
			hasIndirect = hasIndirect || !change.IsIn(r.copies)
		}
	}

	reach, isOutdated := value.NewReach(types), map[rowID]bool{}
	for _, r := range outdated {
		reach.Leaves[r.copies.Target()], isOutdated[r.id] = true, true
	}
	for _, r := range accessed {
		if _, row := tree.Fields(r.entry); !isOutdated[r.id] {
			reach.AddElement(r.link.field, row.Addr().UnsafePointer(), math.MaxInt)
		}
	}
	for i, other := range slices.Backward(c.others) {
		reach.AddElement(other.field, other.elem, i+1)
	}
	if hasIndirect {
		reach.AddFields(c.state, 0)
	}
	return reach.Ranks
}

func (c *rowCopies) isShared(change *undo.Change, r *savedRow, ranks map[unsafe.Pointer]int) bool {
	if change.IsShared() || ranks[r.copies.Target()] > r.othersBefore {
		return true
	}
	target, _ := change.Target()
	_, isReached := ranks[target]
	return !change.IsIn(r.copies) && (isReached || c.hasUnknownOthers.Load())
}

// undoNeeded undoes and returns those changes without which the row matches its index entries. It
// tests each one alone, so the result does not depend on their order.
func (r *savedRow) undoNeeded(changes []*undo.Change) (needed []*undo.Change) {
	if !r.isOutdated() {
		return nil
	}
	if undoAll(changes); r.isOutdated() {
		redoAll(changes)
		return nil
	}

	var others []*undo.Change
	for _, change := range changes {
		if change.Redo(); r.isOutdated() {
			needed = append(needed, change)
		} else {
			others = append(others, change)
		}
		change.Undo()
	}

	if redoAll(others); r.isOutdated() { // a key depends on a combination of them
		undoAll(others)
		return changes
	}
	return needed
}

func undoAll(changes []*undo.Change) {
	for _, change := range changes {
		change.Undo()
	}
}

func redoAll(changes []*undo.Change) {
	for _, change := range slices.Backward(changes) {
		change.Redo()
	}
}
