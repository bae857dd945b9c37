// Package sorted implements a copy-on-write map whose entries can be read in key order and by rank.
//
// The store uses it instead of github.com/tidwall/btree wherever values are overwritten. In that tree, the halves of a split node
// share an array, which keeps the old values alive and can double the size of the store.
package sorted

import (
	"cmp"
	"slices"
	"sync/atomic"
)

// Map is a B+ tree. The zero value is empty. Reads may run concurrently, but Copy counts as a write. A key must not be NaN.
type Map[K cmp.Ordered, V any] struct {
	root *node[K, V] // nil if the map is empty
	id   uint64      // see node.owner
}

var lastID atomic.Uint64

// Copy returns a copy in constant time. The maps share each node until one of them modifies it.
func (m *Map[K, V]) Copy() *Map[K, V] {
	m.id = lastID.Add(1)
	return &Map[K, V]{m.root, lastID.Add(1)}
}

// Len returns the number of entries.
func (m *Map[K, V]) Len() int {
	if m.root == nil {
		return 0
	}
	return m.root.count
}

// Get returns the value of key, and reports whether key is present.
func (m *Map[K, V]) Get(key K) (value V, ok bool) {
	n := m.root
	if n == nil {
		return value, false
	}
	for !n.isLeaf() {
		n = n.children[n.childIndex(key)].value
	}
	if i, ok := n.entryIndex(key); ok {
		return n.entries[i].value, true
	}
	return value, false
}

// GetAt returns the entry with the given rank, starting at 0. ok is false if there is none.
func (m *Map[K, V]) GetAt(rank int) (key K, value V, ok bool) {
	if rank < 0 || rank >= m.Len() {
		return key, value, false
	}

	n := m.root
	for !n.isLeaf() {
		i := 0
		for ; rank >= n.children[i].value.count; i++ {
			rank -= n.children[i].value.count
		}
		n = n.children[i].value
	}
	return n.entries[rank].key, n.entries[rank].value, true
}

// Min returns the first entry. ok is false if the map is empty.
func (m *Map[K, V]) Min() (key K, value V, ok bool) { return m.GetAt(0) }

// Max returns the last entry. ok is false if the map is empty.
func (m *Map[K, V]) Max() (key K, value V, ok bool) {
	m.Reverse(func(k K, v V) bool {
		key, value, ok = k, v, true
		return false
	})
	return key, value, ok
}

// Scan visits the entries in ascending order until visit returns false. visit must not modify the map.
func (m *Map[K, V]) Scan(visit func(K, V) bool) { m.root.ascend(nil, visit) }

// Ascend is like Scan, but skips the keys below first.
func (m *Map[K, V]) Ascend(first K, visit func(K, V) bool) { m.root.ascend(&first, visit) }

// Reverse is like Scan, in descending order.
func (m *Map[K, V]) Reverse(visit func(K, V) bool) { m.root.descend(nil, visit) }

// Descend is like Reverse, but skips the keys above first.
func (m *Map[K, V]) Descend(first K, visit func(K, V) bool) { m.root.descend(&first, visit) }

// Drain is like Scan, but empties the map, and drops its reference to each node that it has visited.
func (m *Map[K, V]) Drain(visit func(K, V) bool) {
	if m.root == nil {
		return
	}

	stack := []*node[K, V]{m.root}
	m.root = nil
	for len(stack) > 0 {
		last := len(stack) - 1
		n := stack[last]
		stack = slices.Delete(stack, last, last+1)

		for _, child := range slices.Backward(n.children) {
			stack = append(stack, child.value)
		}
		for _, e := range n.entries {
			if !visit(e.key, e.value) {
				return
			}
		}
	}
}

// Set stores a value. It returns the previous one, and reports whether key was present.
func (m *Map[K, V]) Set(key K, value V) (previous V, ok bool) {
	if m.root == nil {
		m.root = &node[K, V]{owner: m.id}
	}
	m.root = m.root.ownedBy(m.id)
	previous, ok = m.root.set(key, value)

	if m.root.size() > sizeMax {
		m.root = &node[K, V]{owner: m.id, count: m.root.count, children: []pair[K, *node[K, V]]{{value: m.root}}}
		m.root.splitChild(0)
	}
	return previous, ok
}

// Delete removes key. It returns its value, and reports whether key was present.
func (m *Map[K, V]) Delete(key K) (previous V, ok bool) {
	if m.root == nil {
		return previous, false
	}
	m.root = m.root.ownedBy(m.id)
	previous, ok = m.root.delete(key)

	if m.root.count == 0 {
		m.root = nil
	} else if len(m.root.children) == 1 {
		m.root = m.root.children[0].value
	}
	return previous, ok
}

// PopMin removes and returns the first entry. ok is false if the map is empty.
func (m *Map[K, V]) PopMin() (key K, value V, ok bool) {
	key, value, ok = m.Min()
	m.Delete(key)
	return key, value, ok
}

// PopMax removes and returns the last entry. ok is false if the map is empty.
func (m *Map[K, V]) PopMax() (key K, value V, ok bool) {
	key, value, ok = m.Max()
	m.Delete(key)
	return key, value, ok
}

// Clear removes all entries.
func (m *Map[K, V]) Clear() { m.root = nil }
