package drive

import (
	"cmp"
	"slices"
)

// Requests keeps what waits for an answer of another node, by the id that the answer repeats. Package node guards it.
type Requests[T any] struct {
	last uint64
	out  map[uint64]T
}

// NewRequests returns an empty table. The first id follows a number that is drawn at random, because an answer to an
// earlier life of the node must not meet a request of this one.
func NewRequests[T any](random uint64) *Requests[T] {
	return &Requests[T]{last: random >> 1, out: map[uint64]T{}} // half, so that an id is never 0
}

// Add takes a request in.
func (r *Requests[T]) Add(request T) (id uint64) {
	r.last++
	r.out[r.last] = request
	return r.last
}

// Take takes a request out if there is one of this id, and it is one that the caller wants.
func (r *Requests[T]) Take(id uint64, wanted func(T) bool) (request T, ok bool) {
	request, ok = r.out[id]
	if !ok || !wanted(request) {
		return request, false
	}
	delete(r.out, id)
	return request, true
}

// TakeAll takes out all requests that the caller wants, in the order of their ids.
func (r *Requests[T]) TakeAll(wanted func(T) bool) (list []T) {
	if len(r.out) == 0 {
		return nil
	}
	var ids []uint64
	for id, request := range r.out {
		if wanted(request) {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, cmp.Compare[uint64])
	for _, id := range ids {
		list = append(list, r.out[id])
		delete(r.out, id)
	}
	return list
}

// Len returns how many requests wait.
func (r *Requests[T]) Len() int { return len(r.out) }
