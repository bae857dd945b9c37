package footprint

import (
	"cmp"
	"math/bits"
	"math/rand/v2"
)

// span is one interval of a footprint, and a node in an interval tree. The tree is a treap ordered by interval start and
// augmented with each subtree's maximum end, so a write finds an affected read in logarithmic time.
type span struct {
	interval
	maxEnd      point // maximum end in this subtree
	left, right *span
	priority    uint64 // random max-heap priority; also breaks ties between equal starts
	read        *Read
	index       *Index
}

func (x *Index) insert(i interval, r *Read) *span {
	s := &span{interval: i, maxEnd: i.to, priority: rand.Uint64(), read: r, index: x}
	before, after := x.root.split(s)
	x.root = before.join(s).join(after)
	return s
}

func (s *span) remove() { s.index.root = s.index.root.without(s) }

// precedes orders equal starts by the low bits of the priority. If their order were that of the
// heap, the reads of one key would form a list.
func (s *span) precedes(other *span) bool {
	tie := cmp.Compare(bits.ReverseBytes64(s.priority), bits.ReverseBytes64(other.priority))
	return cmp.Or(s.from.compare(other.from), tie) < 0
}

// find returns any span that contains p, or nil.
func (s *span) find(p point) *span {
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
func (s *span) split(at *span) (before, after *span) {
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
func (s *span) join(after *span) *span {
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
func (s *span) without(target *span) *span {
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
func (s *span) updated() *span {
	s.maxEnd = s.to
	for _, child := range [...]*span{s.left, s.right} {
		if child != nil && child.maxEnd.compare(s.maxEnd) > 0 {
			s.maxEnd = child.maxEnd
		}
	}
	return s
}
