package drive

import "errors"

// A state machine can end its goroutine with runtime.Goexit, usually through t.Fatal in a test. Unlike a panic, that cannot be
// recovered: only deferred calls run. They must fail the group, so that a partial change is never committed, and complete whatever
// other goroutines wait for.

// ErrGoexit is the reason for such a failure.
var ErrGoexit = errors.New("the state machine called runtime.Goexit, for example through t.Fatal")

// OnUnwind calls f. If f panics or calls runtime.Goexit, OnUnwind calls cleanup, and the stack continues to unwind.
func OnUnwind(f, cleanup func()) {
	returned := false
	defer func() {
		if !returned {
			cleanup()
		}
	}()
	f()
	returned = true
}

// FailOnGoexit calls f, which runs the state machine outside of a task and recovers its panics. It fails the group if f does not
// return.
func (g *Group) FailOnGoexit(f func()) { OnUnwind(f, func() { g.failPermanently(ErrGoexit) }) }
