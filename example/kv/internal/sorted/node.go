package sorted

import (
	"cmp"
	"slices"
)

// Between operations, every node but the root has from sizeMin to sizeMax entries or children.
const (
	sizeMax = 62 // a node has one more before it is split; 64 and the allocator's header would exceed a size class
	sizeMin = 20 // well below half, so that a merge and a split rarely follow each other
)

// pair has its value first, because an empty last field would be padded.
type pair[K cmp.Ordered, V any] struct {
	value V
	key   K
}

// node has entries if it is a leaf, and otherwise children.
//
// Invariants:
//
//   - The key of a child is greater than all keys to its left, and not greater than any in it. The keys along the left edge of the
//     tree are unused.
//   - No two nodes share an array, and the unused elements of an array are zero. So a removed value is garbage.
type node[K cmp.Ordered, V any] struct {
	owner    uint64 // the ID of the map that may modify the node
	count    int    // the number of entries in the subtree
	entries  []pair[K, V]
	children []pair[K, *node[K, V]]
}

func (n *node[K, V]) isLeaf() bool { return len(n.children) == 0 }
func (n *node[K, V]) size() int    { return len(n.entries) + len(n.children) }

// childIndex returns the position of the child whose range includes key.
func (n *node[K, V]) childIndex(key K) int { return countUpTo(n.children[1:], key) }

// entryIndex returns the position that key has or would have in a leaf, and reports whether it is present.
func (n *node[K, V]) entryIndex(key K) (int, bool) {
	i := countUpTo(n.entries, key)
	if i > 0 && n.entries[i-1].key == key {
		return i - 1, true
	}
	return i, false
}

// countUpTo returns the number of pairs whose keys are not greater than key.
func countUpTo[K cmp.Ordered, V any](pairs []pair[K, V], key K) int {
	low, high := 0, len(pairs)
	for low < high {
		middle := (low + high) >> 1
		if key < pairs[middle].key {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return low
}

// ascend implements Map.Ascend, and returns false if visit did. n and first may be nil.
func (n *node[K, V]) ascend(first *K, visit func(K, V) bool) bool {
	if n == nil {
		return true
	}

	start := 0
	if n.isLeaf() {
		if first != nil {
			start, _ = n.entryIndex(*first)
		}
		for _, e := range n.entries[start:] {
			if !visit(e.key, e.value) {
				return false
			}
		}
		return true
	}

	if first != nil {
		start = n.childIndex(*first)
	}
	for _, child := range n.children[start:] {
		if !child.value.ascend(first, visit) {
			return false
		}
		first = nil
	}
	return true
}

// descend is like ascend, in descending order.
func (n *node[K, V]) descend(first *K, visit func(K, V) bool) bool {
	if n == nil {
		return true
	}

	end := n.size()
	if n.isLeaf() {
		if first != nil {
			end = countUpTo(n.entries, *first)
		}
		for i := end - 1; i >= 0; i-- {
			if !visit(n.entries[i].key, n.entries[i].value) {
				return false
			}
		}
		return true
	}

	if first != nil {
		end = n.childIndex(*first) + 1
	}
	for i := end - 1; i >= 0; i-- {
		if !n.children[i].value.descend(first, visit) {
			return false
		}
		first = nil
	}
	return true
}

// ownedBy returns n, or a copy if n has another owner.
func (n *node[K, V]) ownedBy(owner uint64) *node[K, V] {
	if n.owner == owner {
		return n
	}
	return &node[K, V]{owner, n.count, cloned(n.entries), cloned(n.children)}
}

// ownChild makes child i modifiable, and returns it. Like the following methods, it requires that the caller owns n.
func (n *node[K, V]) ownChild(i int) *node[K, V] {
	child := &n.children[i]
	if child.value.owner != n.owner {
		child.value = child.value.ownedBy(n.owner)
	}
	return child.value
}

// set implements Map.Set. The caller must split n if it has become too large.
func (n *node[K, V]) set(key K, value V) (previous V, ok bool) {
	if n.isLeaf() {
		i, isPresent := n.entryIndex(key)
		if isPresent {
			previous = n.entries[i].value
			n.entries[i] = pair[K, V]{value, key}
			return previous, true
		}
		n.entries = inserted(n.entries, i, pair[K, V]{value, key})
		n.count++
		return previous, false
	}

	i := n.childIndex(key)
	child := n.ownChild(i)
	previous, ok = child.set(key, value)
	if !ok {
		n.count++
	}
	if child.size() > sizeMax {
		n.splitChild(i)
	}
	return previous, ok
}

// delete implements Map.Delete. The caller must merge n if it has become too small.
func (n *node[K, V]) delete(key K) (previous V, ok bool) {
	if n.isLeaf() {
		i, isPresent := n.entryIndex(key)
		if isPresent {
			previous = n.entries[i].value
			n.entries = slices.Delete(n.entries, i, i+1)
			n.count--
		}
		return previous, isPresent
	}

	i := n.childIndex(key)
	child := n.ownChild(i)
	previous, ok = child.delete(key)
	if ok {
		n.count--
	}
	if child.size() < sizeMin {
		n.mergeChildren(max(i-1, 0))
	}
	return previous, ok
}

// splitChild replaces child i with two halves.
func (n *node[K, V]) splitChild(i int) {
	right := n.ownChild(i)
	left, half := &node[K, V]{owner: n.owner}, right.size()/2
	isLast := i == len(n.children)-1

	var separator K
	if right.isLeaf() {
		left.entries, right.entries = halves(right.entries, half, isLast)
		left.count, separator = half, right.entries[0].key
	} else {
		left.children, right.children = halves(right.children, half, isLast)
		for _, child := range left.children {
			left.count += child.value.count
		}
		separator = right.children[0].key
	}
	right.count -= left.count

	n.children[i].value = left
	n.children = inserted(n.children, i+1, pair[K, *node[K, V]]{right, separator})
}

// mergeChildren moves the contents of child i+1 to child i, and splits the result if it is too large.
func (n *node[K, V]) mergeChildren(i int) {
	left, right := n.ownChild(i), n.children[i+1].value
	left.entries = append(withCapacity(left.entries, len(right.entries)), right.entries...)
	left.children = append(withCapacity(left.children, len(right.children)), right.children...)
	left.count += right.count
	n.children = slices.Delete(n.children, i+1, i+2)

	if left.size() > sizeMax {
		n.splitChild(i)
	}
}

// halves splits s at i into separate arrays. Only the last node keeps its spare capacity, which ascending keys will fill.
func halves[E any](s []E, i int, isLast bool) (left, right []E) {
	left = cloned(s[:i])
	if isLast {
		return left, slices.Delete(s, 0, i)
	}
	return left, cloned(s[i:])
}

func cloned[E any](s []E) []E { return append([]E(nil), s...) }

func inserted[E any](s []E, i int, e E) []E {
	s = append(withCapacity(s, 1), e)
	copy(s[i+1:], s[i:])
	s[i] = e
	return s
}

// withCapacity is like slices.Grow, but requests no more spare capacity than a node can use.
func withCapacity[E any](s []E, added int) []E {
	needed := len(s) + added
	if needed <= cap(s) {
		return s
	}
	return append(slices.Grow([]E(nil), max(needed, min(2*len(s), sizeMax+1))), s...)
}
