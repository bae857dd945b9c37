package statemachine

import (
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"unsafe"
	"weak"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/value"
)

// This file handles a Table with indexes that a command replaces as a whole.
//
// From contract.ReferencesFormat, a table with a unique index gets its indexes again at its next use, or
// else when the command ends. Other tables get them in the following log entries.

// uniqueTables finds the indexes of a replaced table. An assignment overwrites the whole Table, so only
// its address remains. The keys are the addresses of the fields Table.indexes, as uintptr, and each
// element is a weak.Pointer[indexSet].
var uniqueTables sync.Map

// register adds a table to uniqueTables, for as long as s is reachable.
func (s *indexSet) register(t *tableIndexes) {
	address, set := uintptr(unsafe.Pointer(t.link)), weak.Make(s)
	uniqueTables.Store(address, set)
	runtime.AddCleanup(s, func(address uintptr) { uniqueTables.CompareAndDelete(address, set) }, address)
}

// indexesOf returns the indexes of the Table with these fields, or nil. The Table may be a copy.
func indexesOf(link **tableIndexes, rows *mapState) *tableIndexes {
	t := *link
	if !t.describes(rows) {
		t = nil
	}
	if t != nil && t.link == link {
		return t
	}
	if l := rows.link; l != nil && l.state == rows && l.uniqueIndex == nil { // saves the search
		return t
	}

	entry, _ := uniqueTables.Load(uintptr(unsafe.Pointer(link)))
	set, _ := entry.(weak.Pointer[indexSet])
	if s := set.Value(); s != nil {
		i := slices.IndexFunc(s.tables, func(t *tableIndexes) bool { return t.link == link })
		if s.rebuildsAtOnce(s.tables[i]) {
			return s.rebuild(i)
		}
	}
	return t
}

// describes reports whether the index entries of t are those of a Map. That is false for a copy from an
// earlier command, which has no indexes in a restored replica. t may be nil.
func (t *tableIndexes) describes(rows *mapState) bool {
	return t != nil && t.all != nil && (rows.link == nil || t.field.isAttached(rows))
}

func (t *tableIndexes) isReplaced() bool { return *t.link != t || !t.describes(t.field.state) }

func (s *indexSet) rebuildsAtOnce(t *tableIndexes) bool {
	return s.commands.format >= contract.ReferencesFormat && slices.ContainsFunc(t.all, (*boundIndex).isEnforced)
}

func (x *boundIndex) isEnforced() bool { return x.index.isUnique && x.isActive() }

// relink gives the indexes of a replaced table to t. The previous table may now be in another
// variable, where a restored replica has no indexes.
func (s *indexSet) relink(i int, t *tableIndexes) {
	previous := s.tables[i]
	s.tables[i], *t.link = t, t
	t.all, previous.all = previous.all, nil
	for _, x := range t.all {
		x.of = t
	}
}

// rebuild links and completes the indexes of a replaced table.
func (s *indexSet) rebuild(i int) *tableIndexes {
	previous, t := s.tables[i], new(*s.tables[i])
	s.relink(i, t)
	t.field.separate()
	t.separateOnDisk()
	t.field.attach()
	t.isRebuilt = true
	if u := s.commands.undo; u != nil && u.isActive {
		u.onRollback = append(u.onRollback, func() {
			s.relink(i, previous)
			t.field.attach()
		})
	}

	for _, x := range t.all {
		if x.isActive() {
			x.restart()
			x.eachRow(nil, scanOptions{isReadOnly: true}, x.addRow)
			x.setWork("")
		}
	}
	return t
}

// separateOnDisk loads the rows of a table that shares its storage with another field, whose indexes
// would miss the following Puts. They return to disk after the command.
func (t *tableIndexes) separateOnDisk() {
	own := t.field.state
	isAlias := func(l *fieldLink) bool { return l != t.field && l.state.disk == own.disk }
	if own.disk == nil || !slices.ContainsFunc(t.field.machine.links, isAlias) {
		return
	}

	var entries []any
	entry, _, _ := t.rows.newEntry()
	own.link = nil
	t.rows.scanInto(entry, nil, nil, scanOptions{}, func() bool {
		entries = append(entries, value.Addressable(reflect.ValueOf(entry).Elem()).Addr().Interface())
		return true
	})

	t.rows.Clear()
	for _, entry := range entries {
		t.rows.setEntry(entry, true)
	}
}

// linkReplaced is called after each command.
func (s *indexSet) linkReplaced() {
	for i, t := range s.tables {
		switch {
		case !t.isReplaced():
		case s.rebuildsAtOnce(t):
			s.rebuild(i)
		default:
			s.startBuilds(i)
		}
		s.tables[i].isRebuilt = false
	}
}

// startBuilds links the indexes of a replaced table, and adds its first rows to them.
func (s *indexSet) startBuilds(i int) {
	t := new(*s.tables[i])
	s.relink(i, t)
	if !t.field.isAttached(t.field.state) {
		t.field.state.link = nil // until attachLinks
	}

	for _, x := range t.all {
		if x.isActive() {
			x.restart()
			x.build()
			s.forgetRows() // a restarted replica would not have them in the next command
		}
	}
}

// checkReplaced returns an error if the running command has assigned a table that still has duplicates.
// s may be nil.
func (s *indexSet) checkReplaced() error {
	for i := 0; s != nil && i < len(s.tables); i++ {
		t := s.tables[i]
		if t.isReplaced() && s.rebuildsAtOnce(t) {
			t = s.rebuild(i)
		}
		for _, x := range t.all {
			if t.isRebuilt && x.isEnforced() && x.isIncomplete() {
				return fmt.Errorf("%s: %w", x.declaration.Name, ErrDuplicate)
			}
		}
	}
	return nil
}
