package statemachine

import "time"

// Waker is an optional interface of a state, or of a [StateMachine]: the node calls Wake at a time that the state
// chooses, even if no client sends a command. Use it to expire leases.
type Waker interface {
	// NextWake returns when Wake is to be called next, in the replicated time of [Meta]; zero means not at all. It is
	// called after every command, so it should be quick.
	NextWake() time.Time
	// Wake changes the state as a command does. Every node calls it at the same point in the log: before the first
	// command whose time is not before NextWake, or soon after that time if no command comes. It is called again at
	// once if NextWake then returns a later time that is also due.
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
