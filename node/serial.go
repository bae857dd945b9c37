package node

import "sync"

// spareTasksMax is the capacity up to which a serial keeps its slices while it has nothing to do:
// there are many groups, and most of them are idle.
const spareTasksMax = 4

// spareItemsMax is the capacity up to which a busy serial keeps a slice for its next use.
const spareItemsMax = 1024

// serial is a queue that processes values one at a time, in the order in which they were put. It
// occupies a goroutine of the pool only while it has values, so an idle serial costs no stack. It is
// unbounded: each user says in its comment what bounds it.
type serial[T any] struct {
	pool *pool
	work func(T)
	run  func() // drain, as the task for the pool
	mu   struct {
		sync.Mutex
		items []T
		spare []T
		begun bool // until then values are only queued
		runs  bool // the pool has the task
		ended bool // put rejects values
	}
	quiet sync.Cond // signaled when the task ends
}

func newSerial[T any](pool *pool, work func(T)) *serial[T] {
	s := &serial[T]{pool: pool, work: work}
	s.run, s.quiet.L = s.drain, &s.mu
	return s
}

// put appends a value and never blocks. It reports false, and does nothing, once the serial has
// ended.
func (s *serial[T]) put(item T) bool {
	s.mu.Lock()
	ended := s.mu.ended
	if !ended {
		s.mu.items = append(s.mu.items, item)
	}
	s.startLocked()
	s.mu.Unlock()
	return !ended
}

// start starts processing the queued values and those that come later.
func (s *serial[T]) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.begun = true
	s.startLocked()
}

// startLocked gives the pool the task when there is something to do.
func (s *serial[T]) startLocked() {
	if s.mu.begun && !s.mu.ended && !s.mu.runs && len(s.mu.items) > 0 {
		s.mu.runs = true
		s.pool.do(s.run)
	}
}

func (s *serial[T]) drain() { s.drainFrom(s.nextBatch()) }

// drainFrom processes items and all later batches. If work ends the goroutine with runtime.Goexit, another goroutine continues
// with the next value.
func (s *serial[T]) drainFrom(items []T) {
	defer func() {
		if len(items) > 0 {
			rest := items[1:]
			s.pool.do(func() { s.drainFrom(rest) })
		}
	}()

	for ; items != nil; items = s.nextBatch() {
		for ; len(items) > 0; items = items[1:] {
			s.work(items[0])
		}
	}
}

// nextBatch returns the queued values, or nil if there are none and the task ends. The slice is valid
// until the next call.
func (s *serial[T]) nextBatch() []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.mu.spare)
	if s.mu.ended || len(s.mu.items) == 0 {
		s.mu.runs = false
		s.quiet.Broadcast()
		if cap(s.mu.spare) > spareTasksMax {
			s.mu.spare = nil
		}
		if !s.mu.ended && cap(s.mu.items) > spareTasksMax {
			s.mu.items = nil
		}
		return nil
	}
	if cap(s.mu.spare) > spareItemsMax {
		s.mu.spare = nil // one burst must not pin its memory for ever
	}
	items := s.mu.items
	s.mu.items, s.mu.spare = s.mu.spare[:0], items
	return items
}

// stop rejects further values, waits until the task has ended, and returns the values that were not
// processed. Only the first call returns any.
func (s *serial[T]) stop() []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.ended = true
	for s.mu.runs {
		s.quiet.Wait()
	}
	items := s.mu.items
	s.mu.items, s.mu.spare = nil, nil
	return items
}
