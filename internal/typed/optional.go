package typed

import "io"

// DeclarationOf returns the declaration of a statemachine.Command or statemachine.EffectOf.
func DeclarationOf(c interface{ Declaration() *Declaration }) *Declaration { return c.Declaration() }

// FreezeOf returns the result of Freeze if state is a statemachine.Freezer, and nil otherwise.
func FreezeOf(state any) (write func(w io.Writer) error) {
	if f, ok := state.(interface{ Freeze() func(io.Writer) error }); ok {
		return f.Freeze()
	}
	return nil
}

// As returns machine as the interface T, following any Unwrap() M methods. It returns nil if no machine in the chain is a T.
func As[T, M any](machine M) T {
	found, ok := any(machine).(T)
	if outer, wraps := any(machine).(interface{ Unwrap() M }); !ok && wraps {
		return As[T](outer.Unwrap())
	}
	return found
}
