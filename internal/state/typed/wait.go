package typed

import "reflect"

// Wait describes when a write can proceed. See statemachine.Command.Waits.
//
// A caller waits by watching the encoded write. After each response that is Turn, it sends the write
// as an ordinary one, and then cancels the watch unless MustWait is true.
type Wait struct {
	// Failure is the error of the write while it cannot proceed.
	Failure *Failure
	// Condition is the read that runs when a state machine receives the write as a query.
	Condition *Declaration
}

// Turn is the response that tells a waiter to send its write.
const Turn = "\x01"

// TurnIf returns the response to a watched write.
func TurnIf(isTurn bool) []byte {
	if isTurn {
		return []byte(Turn)
	}
	return []byte{0}
}

// Waits reports whether d is a write for which callers can wait. d may be nil.
func (d *Declaration) Waits() bool { return d != nil && d.Wait != nil }

// MustWait reports whether a response to the write means that it could not proceed.
func (w *Wait) MustWait(response []byte) bool { return ErrorCode(response) == w.Failure.Code }

// Available decodes a response of the condition. An error, such as INACTIVE, counts as 1, so that
// the caller receives it from the write.
func (w *Wait) Available(response []byte) (writes int) {
	failure, err := w.Condition.ParseResponse(response, reflect.ValueOf(&writes).Elem())
	if failure != nil || err != nil {
		return 1
	}
	return writes
}
