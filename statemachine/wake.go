package statemachine

import "time"

// Waker is an optional interface of a state, or of a [StateMachine]: the node calls Wake at a time that the state
// chooses, even if no client sends a command. A typed service with one deadline per key can use [Timers] instead.
type Waker interface {
	// NextWake returns the replicated time (see [Meta]) at which Wake should next be called, or the zero time if nothing
	// is scheduled. NextWake is called after every command, so it should be fast.
	NextWake() time.Time
	// Wake may modify the state, like a write. Every replica calls Wake at the same log position: just before the first
	// command whose time is at or after NextWake. If the service is idle, a no-op command is proposed to trigger the call.
	// Wake is called again immediately if NextWake then returns a later time that is also due.
	//
	// Wake should do all the work that is due by meta.Time. While NextWake keeps returning the same due time, Wake is
	// called once before each command, and every 100 ms.
	Wake(meta Meta)
}

// alarm holds the time at which a Waker is due. Machines embed it; package server calls their NextWake, and proposes a
// tick at that time.
type alarm struct {
	next    time.Time
	isWaker bool // the state is a Waker
}

// NextWake returns when the machine needs a tick.
func (a *alarm) NextWake() time.Time { return a.next }

// wakeIfDue calls Wake if the alarm is due at meta.Time, and reports whether it was.
func (a *alarm) wakeIfDue(state any, meta Meta) bool {
	if a.next.IsZero() || a.next.After(meta.Time) {
		return false
	}
	w := state.(Waker)
	for !a.next.IsZero() && !a.next.After(meta.Time) {
		w.Wake(meta)
		before := a.next
		if a.next = w.NextWake(); !a.next.After(before) {
			break // the next command tries again
		}
	}
	return true
}

// reschedule asks the state for its next wake time.
func (a *alarm) reschedule(state any) {
	var w Waker
	if w, a.isWaker = state.(Waker); a.isWaker {
		a.next = w.NextWake()
	}
}
