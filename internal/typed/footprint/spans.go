package footprint

import (
	"cmp"
	"math/rand/v2"
)

// span is one interval of a footprint, and a node of an interval tree. The tree is a treap, sorted by where the spans begin, in which
// each node knows where the spans below it end. So a write finds a read that it concerns in logarithmic time, whether reads have looked
// at keys or at ranges.
type span[K cmp.Ordered] struct {
	interval[K]
	reach       point[K] // the greatest to in this subtree
	left, right *span[K]
	priority    uint64 // random; no child has a greater one. It also orders the spans that begin at one point
	read        *Read
	notes       *Notes[K]
}

func (n *Notes[K]) insert(i interval[K], r *Read) *span[K] {
	s := &span[K]{interval: i, reach: i.to, priority: rand.Uint64(), read: r, notes: n}
	before, after := n.root.split(s)
	n.root = before.join(s).join(after)
	return s
}

func (s *span[K]) remove() { s.notes.root = s.notes.root.without(s) }

func (s *span[K]) precedes(other *span[K]) bool {
	return cmp.Or(s.from.compare(other.from), cmp.Compare(s.priority, other.priority)) < 0
}

// find returns some span of the tree that contains p, or nil.
func (s *span[K]) find(p point[K]) *span[K] {
	for s != nil && (s.from.compare(p) > 0 || s.to.compare(p) < 0) {
		// If a span on the left reaches p and does not contain it, it begins after p, and so do all on the right.
		if s.left != nil && s.left.reach.compare(p) >= 0 {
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

// join unites the tree with one whose spans all come after its own.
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

// without removes a span that the tree has.
func (s *span[K]) without(gone *span[K]) *span[K] {
	switch {
	case s == gone:
		return s.left.join(s.right)
	case gone.precedes(s):
		s.left = s.left.without(gone)
	default:
		s.right = s.right.without(gone)
	}
	return s.updated()
}

// updated computes reach after a child has changed.
func (s *span[K]) updated() *span[K] {
	s.reach = s.to
	for _, child := range [...]*span[K]{s.left, s.right} {
		if child != nil && child.reach.compare(s.reach) > 0 {
			s.reach = child.reach
		}
	}
	return s
}
