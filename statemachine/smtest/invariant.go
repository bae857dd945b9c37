package smtest

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
)

// Invariant makes [Check] and [Simulate] call holds after every write in this test and its subtests, and fail if it returns an error.
// holds must not modify the state. The indexes of a table are compared with its rows without such a declaration.
func Invariant[S any](t testing.TB, holds func(state S) error) {
	configure(t, func(o *options) {
		o.invariants = append(o.invariants, func(state any) error {
			typed, ok := state.(S)
			if !ok {
				return fmt.Errorf("it is declared for %v, but the state is a %T", reflect.TypeFor[S](), state)
			}
			return holds(typed)
		})
	})
}

// indexVerifier is the machine of statemachine.NewMachine.
type indexVerifier interface {
	VerifyIndexes() error
	CollectIndexEntries(into map[string]map[string]string)
	CheckReplacements(oldest int) error
}

// checkInvariants returns an error if the state violates an invariant, or if an index is outdated.
func (r *replica) checkInvariants() error {
	return guarded(func() (err error) {
		if m, ok := r.machine.(indexVerifier); ok {
			err = m.VerifyIndexes()
		}
		for _, holds := range r.invariants {
			if violation := holds(r.state()); violation != nil {
				err = errors.Join(err, fmt.Errorf("an invariant does not hold: %w", violation))
			}
		}
		return err
	})
}
