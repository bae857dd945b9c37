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
	next, ok := s.expires.first()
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
	for range wakeKeysMax {
		next, ok := s.expires.first()
		if !ok || next.at >= meta.Time.UnixMilli() {
			return
		}
		s.remove(next.key)
	}
	s.overdue = due
}
