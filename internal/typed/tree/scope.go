package tree

import (
	"cmp"
	"sync/atomic"
	"unsafe"
)

// Scope is a period in which the copies of a Tree share their entries, like those of a Go map:
// Update keeps the address of the root, and stores the length there. Afterwards, the Tree
// behaves like one that was never in a Scope, such as its restored copy on another replica.
type Scope struct {
	// ShareInner adds the trees inside an element to scopes. It is nil if there can be none.
	ShareInner func(elem unsafe.Pointer)

	isEnded atomic.Bool
	changes atomic.Uint64
}

// scopePointer is an atomic.Pointer[Scope], whose methods every service would compile again.
type scopePointer struct{ to unsafe.Pointer }

func (p *scopePointer) Load() *Scope   { return (*Scope)(atomic.LoadPointer(&p.to)) }
func (p *scopePointer) Store(s *Scope) { atomic.StorePointer(&p.to, unsafe.Pointer(s)) }

// Add puts a tree and its copies into s, unless it is empty. It also corrects the length if an
// earlier change through a copy has left it wrong.
//
// It accesses only those parts of a node whose layout is the same in every Tree.
func (s *Scope) Add(t *Header) {
	root := t.root
	if root == nil || root.scope.Load() == s { // other goroutines may be reading a tree in s
		return
	}

	for len(root.children) == 1 { // another copy has made the child its root
		child := root.children[0].Elem
		root.count, root.entries, root.children = child.count, child.entries, child.children
	}
	root.sharedLen = root.count
	root.scope.Store(s)
}

// End releases all trees from s.
func (s *Scope) End() { s.isEnded.Store(true) }

// Changes counts the updates of the trees in s. s may be nil.
func (s *Scope) Changes() uint64 {
	if s == nil {
		return 0
	}
	return s.changes.Load()
}

// ScopeOf returns the Scope that t is in, or nil.
func ScopeOf[K cmp.Ordered, V any](t *Tree[K, V]) *Scope {
	if t.root != nil {
		if s := t.root.scope.Load(); s != nil && !s.isEnded.Load() {
			return s
		}
	}
	return nil
}
