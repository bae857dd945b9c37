package tree

import "cmp"

// Drain moves the first entry of a clone to *first, and reports whether there was one. The clone drops its reference to each node
// that has been drained, and never copies a leaf's entries.
//
// A partly drained tree supports only Get and Drain.
func Drain[K cmp.Ordered, V any](t *Tree[K, V], first *Entry[K, V]) bool {
	return t.root != nil && drain(&t.root, t.root.owner, first)
}

// drain is Drain for the subtree at link. It sets *link to nil if that is empty.
func drain[K cmp.Ordered, V any](link **node[K, V], owner uint64, first *Entry[K, V]) bool {
	n := *link
	if n.owner != owner { // unlike own, this shares the array of entries, which is only resliced
		n = &node[K, V]{owner: owner, entries: n.entries, children: replace(nil, 0, 0, n.children...)}
		*link = n
	}

	for ; len(n.children) > 0; n.children = n.children[1:] {
		if drain(&n.children[0].Elem, owner, first) {
			return true
		}
	}

	if len(n.entries) == 0 {
		*link = nil
		return false
	}
	*first, n.entries = n.entries[0], n.entries[1:]
	return true
}
