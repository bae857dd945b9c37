package smtest

import (
	"testing"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

// NewState returns an initial state and a Meta with the newest version, for a test that calls the state's methods directly. The zero
// Meta would select the behavior of the oldest version. Tables maintain their indexes, but an error rolls nothing back and no timer
// fires; use [NewService] for those.
func NewState[S any](t testing.TB, newState func() S, declarations ...statemachine.On[S]) (S, statemachine.Meta) {
	t.Helper()
	s := NewService(t, newState, declarations...)
	s.Activate(typed.VersionsOf(s.declared).Newest)
	s.meta.Index++
	return s.machine.(typed.StateHolder).State().(S), s.meta
}
