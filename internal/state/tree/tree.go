// Package tree implements the copy-on-write B+ tree of a statemachine.Map.
//
// The tree stores its entries unboxed, so it is compiled for each Map type, in every package that uses a service. It therefore has
// only the operations that a Map needs, and they are functions: the compiler emits a method three times, even if it is never called.
package tree

import (
	"cmp"
	"reflect"
	"sync/atomic"
)

// Between operations, every node but the root has at least minSize and fewer than splitSize entries or children.
const (
	splitSize = 63 // 64 entries and the allocator's header would exceed a size class
	minSize   = splitSize/2 - 1
)

// Tree is an ordered map. The zero value is empty.
//
// The root keeps its address until the tree is empty, so all copies of a nonempty Tree agree. An empty Tree shares nothing, even
// if it still has a root: a snapshot does not distinguish it from the zero value.
type Tree[K cmp.Ordered, V any] struct{ root *node[K, V] }

// Len returns the number of entries.
func Len[K cmp.Ordered, V any](t *Tree[K, V]) int {
	if t.root == nil {
		return 0
	}
	return t.root.count
}

// Changes counts the updates through all copies of t. It starts again when t becomes empty.
func Changes[K cmp.Ordered, V any](t *Tree[K, V]) uint64 {
	if t.root == nil {
		return 0
	}
	return t.root.changes
}

// Entry is a key with its element. Elem is first, because an empty last field would be padded.
type Entry[K cmp.Ordered, V any] struct {
	Elem V
	Key  K
}

// Fields returns the fields of the Entry that entry points to.
func Fields(entry any) (key, elem reflect.Value) {
	v := reflect.ValueOf(entry).Elem()
	return v.Field(1), v.Field(0)
}

// node has entries if it is a leaf, and otherwise children. The key of a child is greater than all keys to the left of that child,
// and not greater than any in it. The keys along the left edge of the tree are unused.
type node[K cmp.Ordered, V any] struct {
	owner   uint64 // a tree may modify the nodes that have the owner of its root
	count   int    // the number of entries in the subtree
	changes uint64 // used only in a root

	entries  []Entry[K, V]
	children []Entry[K, *node[K, V]]
}

var lastID atomic.Uint64

// Clone returns an independent tree, which shares all nodes but the root with t until either tree changes them.
func Clone[K cmp.Ordered, V any](t *Tree[K, V]) Tree[K, V] {
	n := t.root
	if n == nil {
		return Tree[K, V]{}
	}
	atomic.StoreUint64(&n.owner, lastID.Add(1)) // the states of several groups may share a constant Map
	return Tree[K, V]{&node[K, V]{owner: lastID.Add(1), count: n.count,
		entries: replace(nil, 0, 0, n.entries...), children: replace(nil, 0, 0, n.children...)}}
}

// own returns the node at link, after replacing it with a copy if it has another owner.
func own[K cmp.Ordered, V any](link **node[K, V], owner uint64) *node[K, V] {
	if n := *link; n.owner != owner {
		*link = &node[K, V]{owner: owner, count: n.count,
			entries: replace(nil, 0, 0, n.entries...), children: replace(nil, 0, 0, n.children...)}
	}
	return *link
}

// Get returns the element stored under key, and reports whether key is present.
func Get[K cmp.Ordered, V any](t *Tree[K, V], key K) (elem V, ok bool) {
	n := t.root
	if n == nil {
		return elem, false
	}
	for n.children != nil {
		n = n.children[upperBound(n.children[1:], key)].Elem
	}
	if i, ok := search(n.entries, key); ok {
		return n.entries[i].Elem, true
	}
	return elem, false
}

// At returns the entry at position i in key order. It panics unless 0 <= i < Len(t).
func At[K cmp.Ordered, V any](t *Tree[K, V], i int) Entry[K, V] {
	n := t.root
	for n.children != nil {
		rest := n.children
		for ; i >= rest[0].Elem.count; rest = rest[1:] {
			i -= rest[0].Elem.count
		}
		n = rest[0].Elem
	}
	return n.entries[i]
}

// Scan visits the entries from the key *start, or all if start is nil, until visit returns false. visit must return false after it
// has changed the tree.
func Scan[K cmp.Ordered, V any](t *Tree[K, V], start *K, isBackward bool, visit func(K, V) bool) {
	if t.root != nil {
		scan(t.root, start, isBackward, visit)
	}
}

func scan[K cmp.Ordered, V any](n *node[K, V], start *K, isBackward bool, visit func(K, V) bool) bool {
	i, step := 0, 1
	if isBackward {
		i, step = len(n.entries)+len(n.children)-1, -1
	}
	switch {
	case start == nil:
	case n.children != nil:
		i = upperBound(n.children[1:], *start)
	case isBackward:
		i = upperBound(n.entries, *start) - 1
	default:
		i, _ = search(n.entries, *start)
	}
	more := true
	for ; more && 0 <= i && i < len(n.children); i, start = i+step, nil {
		more = scan(n.children[i].Elem, start, isBackward, visit)
	}
	for ; more && 0 <= i && i < len(n.entries); i += step {
		more = visit(n.entries[i].Key, n.entries[i].Elem)
	}
	return more
}

// Update stores *elem under key, or deletes key if elem is nil.
func Update[K cmp.Ordered, V any](t *Tree[K, V], key K, elem *V) {
	if Len(t) == 0 { // another copy may have emptied the root
		if t.root = nil; elem == nil {
			return
		}
		t.root = new(node[K, V])
	}
	root := t.root
	root.changes++

	// Ascending keys, as in a restore, are appended to the last leaf after a single comparison. This is not a function of its own,
	// because that would be compiled for each Map type.
	last := root
	for last.owner == root.owner && last.children != nil {
		last = last.children[len(last.children)-1].Elem
	}
	length := len(last.entries)
	canGrowInPlace := last.owner == root.owner && 0 < length && length < min(cap(last.entries), splitSize-1)
	if elem != nil && canGrowInPlace && last.entries[length-1].Key < key {
		for n := root; n != last; n = n.children[len(n.children)-1].Elem {
			n.count++
		}
		last.entries = append(last.entries, Entry[K, V]{*elem, key})
		last.count++
		return
	}

	switch update(root, key, elem); {
	case root.count == 0:
		t.root = nil
	case len(root.children) == 1: // rebalance has merged the children into a node that t owns
		root.entries, root.children = root.children[0].Elem.entries, root.children[0].Elem.children
	case len(root.entries)+len(root.children) >= splitSize:
		child := &node[K, V]{owner: root.owner, count: root.count, entries: root.entries, children: root.children}
		root.entries, root.children = nil, []Entry[K, *node[K, V]]{{Elem: child}}
		rebalance(root, 0)
	}
}

// update returns the change in the number of entries. The caller must own n, and rebalance it afterwards.
func update[K cmp.Ordered, V any](n *node[K, V], key K, elem *V) (added int) {
	if n.children != nil {
		i := upperBound(n.children[1:], key)
		if added = update(own(&n.children[i].Elem, n.owner), key, elem); added != 0 {
			n.count += added
			rebalance(n, i)
		}
		return added
	}
	switch i, ok := search(n.entries, key); {
	case ok && elem != nil:
		n.entries[i] = Entry[K, V]{*elem, key}
	case ok:
		n.entries, added = replace(n.entries, i, i+1), -1
	case elem != nil:
		n.entries, added = replace(n.entries, i, i, Entry[K, V]{*elem, key}), 1
	}
	n.count += added
	return added
}

// rebalance merges child i with a sibling if it is too small, and splits the result if it is too large. The caller must own the child.
func rebalance[K cmp.Ordered, V any](parent *node[K, V], i int) {
	n := parent.children[i].Elem
	if len(n.entries)+len(n.children) < minSize && len(parent.children) > 1 {
		i = max(i-1, 0)
		n = own(&parent.children[i].Elem, parent.owner)
		right := parent.children[i+1].Elem
		n.count += right.count
		n.entries = replace(n.entries, len(n.entries), len(n.entries), right.entries...)
		n.children = replace(n.children, len(n.children), len(n.children), right.children...)
		parent.children = replace(parent.children, i+1, i+2)
	}
	size := len(n.entries) + len(n.children)
	if size < splitSize {
		return
	}

	// The halves must not share an array: after one has moved to another array, the old one would keep its elements alive.
	left, half := &node[K, V]{owner: n.owner}, size/2
	right := Entry[K, *node[K, V]]{Elem: n}
	if n.children == nil {
		left.entries, right.Key = replace(nil, 0, 0, n.entries[:half]...), n.entries[half].Key
		n.entries, left.count = replace(n.entries, 0, half), half
	} else {
		left.children, right.Key = replace(nil, 0, 0, n.children[:half]...), n.children[half].Key
		n.children = replace(n.children, 0, half)
		for _, child := range left.children {
			left.count += child.Elem.count
		}
	}
	n.count -= left.count

	// Only the last child keeps its spare capacity, because ascending keys, as in a restore, will fill it.
	if i < len(parent.children)-1 {
		n.entries, n.children = replace(nil, 0, 0, n.entries...), replace(nil, 0, 0, n.children...)
	}

	parent.children[i].Elem = left
	parent.children = replace(parent.children, i+1, i+1, right)
}

// search returns the position that key has or would have, and reports whether it is present. NaN is equal to every key.
func search[K cmp.Ordered, V any](entries []Entry[K, V], key K) (int, bool) {
	i := upperBound(entries, key)
	if i == 0 || entries[i-1].Key < key {
		return i, false
	}
	return i - 1, true
}

// upperBound returns the number of entries whose key is not greater than key.
func upperBound[K cmp.Ordered, V any](entries []Entry[K, V], key K) (low int) {
	for high := len(entries); low < high; {
		if middle := (low + high) >> 1; key < entries[middle].Key {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return low
}

// replace is like slices.Replace, but requests no spare capacity beyond splitSize. To save compile time, it is not inlined, serves
// for both insertions and deletions, and calls no other generic function.
//
//go:noinline
func replace[E any](s []E, i, j int, added ...E) []E {
	length := len(s) - (j - i) + len(added)
	if length > cap(s) {
		grown := append([]E(nil), make([]E, max(length, min(2*len(s), splitSize)))...) // uses the whole size class
		s = append(grown[:0], s...)
	}
	copy(s[i+len(added):length], s[j:])
	copy(s[i:length], added)
	if length < len(s) {
		clear(s[length:])
	}
	return s[:length]
}
