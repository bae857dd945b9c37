package apply

import "container/heap"

// ranking is a heap whose items can change or leave in logarithmic time. If compare is a total order, the first item does not
// depend on the order of earlier operations, so replicated decisions may use it.
type ranking[T any] struct {
	items   []T
	compare func(a, b T) int
	// position returns the field in which an item stores its index plus one, or 0 while it is not a member.
	position func(T) *int
}

// first returns the smallest item. The ranking must not be empty.
func (r *ranking[T]) first() T { return r.items[0] }

// update adds, moves or removes an item. It must be called after the item has changed, and before another item changes.
func (r *ranking[T]) update(item T, isMember bool) {
	switch i := *r.position(item) - 1; {
	case isMember && i < 0:
		heap.Push(r, item)
	case isMember:
		heap.Fix(r, i)
	case i >= 0:
		heap.Remove(r, i)
	}
}

// walk visits the subtree at index i. It skips the descendants of each item for which visit returns false.
func (r *ranking[T]) walk(i int, visit func(T) bool) {
	if i < len(r.items) && visit(r.items[i]) {
		r.walk(2*i+1, visit)
		r.walk(2*i+2, visit)
	}
}

// The remaining methods implement heap.Interface.

func (r *ranking[T]) Len() int           { return len(r.items) }
func (r *ranking[T]) Less(i, j int) bool { return r.compare(r.items[i], r.items[j]) < 0 }

func (r *ranking[T]) Swap(i, j int) {
	r.items[i], r.items[j] = r.items[j], r.items[i]
	*r.position(r.items[i]), *r.position(r.items[j]) = i+1, j+1
}

func (r *ranking[T]) Push(item any) {
	r.items = append(r.items, item.(T))
	*r.position(item.(T)) = len(r.items)
}

func (r *ranking[T]) Pop() any {
	last := len(r.items) - 1
	item := r.items[last]
	*r.position(item) = 0
	clear(r.items[last:])
	if r.items = r.items[:last]; last < cap(r.items)/4 {
		r.items = append([]T(nil), r.items...) // frees the unused capacity
	}
	return item
}
