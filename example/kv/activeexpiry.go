package main

import (
	"time"

	"github.com/connectraft/connect/statemachine"
)

// expiryBatchMax limits the keys deleted per call of Wake, so that a mass expiry does not stall writes. The rest are deleted before
// later commands, and are treated as missing until then.
const expiryBatchMax = 5000

// NextWake returns the time at which the next key expires. It does not advance while expired keys remain.
func (s *store) NextWake() time.Time {
	if !s.overdue.IsZero() {
		return s.overdue
	}
	next, _, ok := s.firstDeadline()
	if !ok {
		return time.Time{}
	}
	return time.UnixMilli(next.at).Add(time.Millisecond)
}

// Wake deletes expired keys.
func (s *store) Wake(meta statemachine.Meta) {
	s.setTime(meta.Time)
	s.clock.observe()
	due := s.NextWake()
	s.overdue = time.Time{}
	r := request{store: s, now: meta.Time.UnixMilli()}
	for range expiryBatchMax {
		next, number, ok := s.firstDeadline()
		if !ok || next.at >= r.now {
			return
		}
		r.selectDatabase(number)
		s.tracking.Expired(next.key)
		r.remove(next.key)
	}
	s.overdue = due
}

// firstDeadline returns the key that expires next, and the index of its database.
func (s *store) firstDeadline() (first deadline, number int, found bool) {
	for i := range s.highest + 1 {
		if next, ok := s.databases[i].expires.first(); ok && (!found || next.at < first.at) {
			first, number, found = next, i, true
		}
	}
	return first, number, found
}
