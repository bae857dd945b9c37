package statemachine

import (
	"cmp"
	"reflect"
	"sync"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/internal/value"
)

// frozenMap is the copy of a Map that a snapshot writes, if the elements have references: see value.Freezer. The Map points to it,
// so it follows the tree when a command moves the Map to another variable. The lock of the Freezer guards it.
type frozenMap[K cmp.Ordered, V any] struct {
	guard   *value.Guard
	earlier *frozenMap[K, V]       // of an earlier freeze that was open at this one
	tree    btree.Map[K, boxed[V]] // empty once the copy is closed

	isBegun bool
	passed  K // if isBegun: the writer has encoded the keys up to this one

	mu   sync.Mutex            // a command may read a Map from several goroutines
	kept map[K]value.Preserved // the elements that commands have got; nil once the copy is closed
}

// Copy implements value.Sorted.
func (s stored[K, V]) Copy() value.Sorted { return stored[K, V]{&Map[K, V]{tree: s.copyTree()}} }

// Guard implements value.Sorted.
func (s stored[K, V]) Guard(g *value.Guard) value.Guarded {
	s.frozen = &frozenMap[K, V]{guard: g, earlier: s.frozen, tree: s.copyTree(), kept: map[K]value.Preserved{}}
	for f := s.frozen; f != nil; f = f.earlier {
		for f.earlier != nil && f.earlier.kept == nil {
			f.earlier = f.earlier.earlier
		}
	}
	return s.frozen
}

// copyTree returns a copy of the tree that shares its nodes until the Map changes them. The Map gets a root of its own at once.
// Otherwise a command that replaces an element through a copy of the Map would store the new root only in that copy.
func (m *Map[K, V]) copyTree() btree.Map[K, boxed[V]] {
	tree := m.tree.Copy()
	m.tree.MinMut()
	return *tree
}

// beforeAccess is called before the Map hands out an element. A command may change the element in place, so the copies keep theirs.
func (f *frozenMap[K, V]) beforeAccess(key K) {
	if !f.guard.IsCommand() {
		return
	}
	for ; f != nil; f = f.earlier {
		if elem := f.claim(key); elem != nil {
			kept := f.guard.Preserve(reflect.ValueOf(elem).Elem()) // without mu: a marshal method may look at the Map
			f.mu.Lock()
			f.kept[key] = kept
			f.mu.Unlock()
		}
	}
}

// claim returns the element with a key if the caller has to keep it, and otherwise nil. An element that the writer has passed is kept
// too, because a later one may share its memory.
func (f *frozenMap[K, V]) claim(key K) *V {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, isKept := f.kept[key]; isKept {
		return nil
	}
	box, ok := f.tree.Get(key)
	if !ok {
		return nil
	}
	f.kept[key] = nil
	return new(box.elem)
}

// Next implements value.Guarded.
func (f *frozenMap[K, V]) Next(yield func(key, elem reflect.Value, kept value.Preserved) bool) (isEnded bool) {
	key, elem := new(K), new(V)
	keyValue, elemValue := reflect.ValueOf(key).Elem(), reflect.ValueOf(elem).Elem()
	visit := func(k K, box boxed[V]) bool {
		if f.isBegun && k <= f.passed {
			return true
		}
		*key, *elem, f.passed, f.isBegun = k, box.elem, k, true
		isEnded = !yield(keyValue, elemValue, f.kept[k])
		return !isEnded
	}
	if f.isBegun {
		f.tree.Ascend(f.passed, visit)
	} else {
		f.tree.Scan(visit)
	}
	return isEnded
}

// Close implements value.Guarded.
func (f *frozenMap[K, V]) Close() { f.tree, f.kept = btree.Map[K, boxed[V]]{}, nil }
