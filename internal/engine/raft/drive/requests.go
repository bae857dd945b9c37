package drive

import "slices"

// Requests holds the requests that wait for another node's answer, by the id that the answer repeats. It is not safe
// for concurrent use; package node adds the lock.
type Requests[T any] struct {
	last uint64
	out  map[uint64]T
}

// NewRequests returns an empty table. Ids start at a random number, so that a late answer to an earlier run of the node
// does not match a request of this run.
func NewRequests[T any](random uint64) *Requests[T] {
	return &Requests[T]{last: random >> 1, out: map[uint64]T{}} // half, so that an id is never 0
}

// Add stores a request and returns its id.
func (r *Requests[T]) Add(request T) (id uint64) {
	r.last++
	r.out[r.last] = request
	return r.last
}

// Take removes and returns the request with this id, if it exists and wanted reports true for it.
func (r *Requests[T]) Take(id uint64, wanted func(T) bool) (request T, ok bool) {
	request, ok = r.out[id]
	if !ok || !wanted(request) {
		return request, false
	}
	delete(r.out, id)
	return request, true
}

// TakeAll removes and returns all requests for which wanted reports true, in the order of their ids.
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
	sortIDs(ids)
	for _, id := range ids {
		list = append(list, r.out[id])
		delete(r.out, id)
	}
	return list
}

// sortIDs is not generic, so that the packages that reach a Requests do not compile the sort again.
func sortIDs(ids []uint64) { slices.Sort(ids) }

// Len returns how many requests wait.
func (r *Requests[T]) Len() int { return len(r.out) }
