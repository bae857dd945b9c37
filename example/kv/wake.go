package main

import (
	"time"

	"github.com/connectraft/connect/statemachine"
)

// wakeKeysMax bounds how many keys are removed before one command, in case a million expire at midnight. The others
// are removed before the next commands, and count as missing until then.
const wakeKeysMax = 5000

// NextWake returns when the next key expires. It stays the same while expired keys are left.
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

// Wake removes the keys that have expired, without any client.
func (s *store) Wake(meta statemachine.Meta) {
	s.setTime(meta.Time)
	s.clock.follow()
	due := s.NextWake()
	s.overdue = time.Time{}
	r := request{store: s, now: meta.Time.UnixMilli()}
	for range wakeKeysMax {
		next, number, ok := s.firstDeadline()
		if !ok || next.at >= r.now {
			return
		}
		r.choose(number)
		s.tracking.Expired(next.key)
		r.remove(next.key)
	}
	s.overdue = due
}

// firstDeadline returns the key that expires next, and the number of its database.
func (s *store) firstDeadline() (first deadline, number int, found bool) {
	for i := range s.highest + 1 {
		if next, ok := s.databases[i].expires.first(); ok && (!found || next.at < first.at) {
			first, number, found = next, i, true
		}
	}
	return first, number, found
}
