package footprint

import (
	"cmp"
	"math/rand/v2"
)

// span is one interval of a footprint, and a node in an interval tree. The tree is a treap ordered by interval start and
// augmented with each subtree's maximum end, so a write finds an affected read in logarithmic time.
type span[K cmp.Ordered] struct {
	interval[K]
	maxEnd      point[K] // maximum end in this subtree
	left, right *span[K]
	priority    uint64 // random max-heap priority; also breaks ties between equal starts
	read        *Read
	index       *Index[K]
}

func (x *Index[K]) insert(i interval[K], r *Read) *span[K] {
	s := &span[K]{interval: i, maxEnd: i.to, priority: rand.Uint64(), read: r, index: x}
	before, after := x.root.split(s)
	x.root = before.join(s).join(after)
	return s
}

func (s *span[K]) remove() { s.index.root = s.index.root.without(s) }

func (s *span[K]) precedes(other *span[K]) bool {
	return cmp.Or(s.from.compare(other.from), cmp.Compare(s.priority, other.priority)) < 0
}

// find returns any span that contains p, or nil.
func (s *span[K]) find(p point[K]) *span[K] {
	for s != nil && (s.from.compare(p) > 0 || s.to.compare(p) < 0) {
		// If a span on the left ends at or after p without containing it, it starts after p, as do all spans on the right.
		if s.left != nil && s.left.maxEnd.compare(p) >= 0 {
			s = s.left
		} else {
			s = s.right
		}
	}
	return s
}

// split divides the tree into the spans that precede at, and the others.
func (s *span[K]) split(at *span[K]) (before, after *span[K]) {
	switch {
	case s == nil:
		return nil, nil
	case s.precedes(at):
		s.right, after = s.right.split(at)
		return s.updated(), after
	}
	before, s.left = s.left.split(at)
	return before, s.updated()
}

// join merges s with a tree whose spans all sort after it.
func (s *span[K]) join(after *span[K]) *span[K] {
	switch {
	case s == nil || after == nil:
		return cmp.Or(s, after)
	case s.priority > after.priority:
		s.right = s.right.join(after)
		return s.updated()
	}
	after.left = s.join(after.left)
	return after.updated()
}

// without removes target, which must be in the tree.
func (s *span[K]) without(target *span[K]) *span[K] {
	switch {
	case s == target:
		return s.left.join(s.right)
	case target.precedes(s):
		s.left = s.left.without(target)
	default:
		s.right = s.right.without(target)
	}
	return s.updated()
}

// updated recomputes maxEnd after a child has changed.
func (s *span[K]) updated() *span[K] {
	s.maxEnd = s.to
	for _, child := range [...]*span[K]{s.left, s.right} {
		if child != nil && child.maxEnd.compare(s.maxEnd) > 0 {
			s.maxEnd = child.maxEnd
		}
	}
	return s
}
