package statemachine

import (
	"sync"
	"unsafe"

	"github.com/connectraft/connect/internal/typed/tree"
	"github.com/connectraft/connect/internal/value"
)

// nestedMaps puts the Maps inside the elements that a command obtains or sets into scopes, so that
// their copies stay consistent. The scopes end with the command: a restored replica has none.
//
// Outside a scope, copies of a tree modify the same nodes, but each has its own length and root. Logs below format level 14 depend on
// that. Inside one, the root holds the length and keeps its address, so all copies agree.
type nestedMaps struct {
	mu sync.Mutex // a command may read a Map from several goroutines
	// scopes has an entry for each type of the nested Maps.
	scopes map[*value.Type]*nestedScope
}

// nestedScope is the Scope of one type, with the offset of the tree in a variable of that type.
type nestedScope struct {
	tree.Scope
	offset uintptr
}

// sharer returns the function that shares the Maps inside an element of type t, or nil if it has none.
func (n *nestedMaps) sharer(t *value.Type) func(elem unsafe.Pointer) {
	if !t.HasSorted() {
		return nil
	}
	return func(elem unsafe.Pointer) {
		n.mu.Lock()
		defer n.mu.Unlock()
		t.EachSorted(elem, n.add)
	}
}

// add runs for every Map in an element at each access, so it allocates only for the first of a type.
func (n *nestedMaps) add(of *value.Type, at unsafe.Pointer) {
	if n.scopes == nil {
		n.scopes = map[*value.Type]*nestedScope{}
	}

	s := n.scopes[of]
	if s == nil {
		m, elem := of.SortedAt(at)
		_, header := viewsOf(m.(anyMap))
		s = &nestedScope{offset: uintptr(unsafe.Pointer(header)) - uintptr(at)}
		s.ShareInner, n.scopes[of] = n.sharer(elem), s
	}
	s.Add((*tree.Header)(unsafe.Add(at, s.offset)))
}

func (n *nestedMaps) afterCommand() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range n.scopes {
		s.End()
	}
	n.scopes = nil
}

// sharer returns the function that the Map must call with each element that it returns or stores, or
// nil. scope is that of its tree. A Map that has left its field ignores its link, which a restored
// replica lacks.
func (m *mapState) sharer(scope *tree.Scope) func(elem unsafe.Pointer) {
	if scope != nil {
		return scope.ShareInner
	}
	l := m.link
	hasNested := l != nil && l.shareInner != nil && l.attachments == m.attachment
	if hasNested && l.machine.isApplying.Load() && !l.machine.isLegacy.Load() {
		return l.shareInner
	}
	return nil
}
