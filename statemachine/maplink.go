package statemachine

import (
	"cmp"
	"reflect"
	"unsafe"

	"github.com/connectraft/connect/internal/typed/tree"
	"github.com/connectraft/connect/internal/typed/undo"
	"github.com/connectraft/connect/internal/value"
)

// fieldLink connects a Map that is a field of the state with its machine.
type fieldLink struct {
	machine *machine
	field   *value.MapField
	state   *mapState // a view of the field; see mapUndo

	// elem lists the references in an element. isOpaque is set if it omits some, such as those of a
	// nested Map.
	elem     *undo.Layout
	isOpaque bool
	// uniqueIndex is nil unless the Map holds the rows of a Table with such an index.
	uniqueIndex *boundIndex
	// shareInner is nil unless an element can contain a Map: see mapshare.go.
	shareInner func(elem unsafe.Pointer)
	// attachments counts the calls of attachLinks.
	attachments uint64
}

// initLinks finds the Maps of a newly created state.
func (m *machine) initLinks() {
	if m.stateType == nil {
		return
	}
	m.links = nil
	for _, f := range m.stateType.Outline(reflect.ValueOf(m.state).Elem()).Maps {
		state, _ := viewsOf(f.Map.(anyMap))
		_, _, elem := f.Map.Types()
		builder := &undo.Builder{IsMap: value.IsSorted}
		l := &fieldLink{machine: m, field: f, state: state, elem: builder.Element(elem, f.Name)}
		l.shareInner = m.nested.sharer(f.Elem())
		l.isOpaque, m.links = builder.Err != nil, append(m.links, l)
	}
	m.attachLinks()
}

// attachLinks must be called after each command, which may have replaced a Map. Reads cannot do it,
// because they may be concurrent.
func (m *machine) attachLinks() {
	for _, l := range m.links {
		l.attachments++
		l.state.link, l.state.attachment = l, l.attachments
	}
}

func viewsOf(m anyMap) (*mapState, *tree.Header) {
	state, entries, _ := m.untyped()
	return state, (*tree.Header)(reflect.ValueOf(entries).UnsafePointer())
}

// hasReferences reports whether the Map must call expose. l may be nil.
func (l *fieldLink) hasReferences() bool { return l != nil && l.field.HasReferences }

// savesRows reports whether the Map must call saveRow. l may be nil.
func (l *fieldLink) savesRows() bool {
	return l.hasReferences() && l.uniqueIndex != nil && l.machine.isApplying.Load() && !l.machine.isLegacy.Load()
}

// expose prepares for changes in place to an element that a Map is about to return. mayBePut is
// false if the caller will not modify the element and then pass it to Put.
//
// Each step receives a copy, so that elem does not escape to the heap if none of them runs.
func expose[K cmp.Ordered, V any](l *fieldLink, key K, elem V, mayBePut bool) {
	m := l.machine
	if m.tracker.NeedsElements(m.isApplying.Load()) {
		m.tracker.BeforeAccess(l.elem, l.isOpaque, unsafe.Pointer(new(elem)))
	}
	if mayBePut && l.savesRows() {
		saveRow(l, key, new(elem), false)
	}
}
