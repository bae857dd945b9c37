package statemachine

import (
	"reflect"
	"slices"
	"unsafe"
)

// This file lets a refused Put revert the changes that the command has made to its row in place.

// saveRow copies what a row refers to, when a command obtains the row or Put accepts it.
func (l *fieldLink) saveRow(row unsafe.Pointer, isAccepted bool) {
	s := l.machine.commands.indexes
	s.mu.Lock()
	defer s.mu.Unlock()
	s.savedRows.Save(l.elem, row, isAccepted)
}

// restoreRow reverts a stored row if it no longer matches its index entries. Other changes remain, as
// they would without the refused Put. row is a pointer.
func (t *tableIndexes) restoreRow(l *fieldLink, key, row any) {
	isOutdated := slices.ContainsFunc(t.all, func(x *boundIndex) bool {
		return x.isActive() && x.storedKey(primaryOf(key)) != string(x.index.keyOf(row))
	})
	if isOutdated {
		l.machine.commands.indexes.savedRows.Restore(l.elem, reflect.ValueOf(row).UnsafePointer())
	}
}
