package statemachine

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/connectraft/connect/internal/typed"
)

var errOutboxUnsupported = errors.New("an Outbox requires an in-memory state that Connect encodes, without Snapshot and Restore methods")

// effects returns the declared effects, ordered by name.
func (c *Commands[S]) effects() (effects []*boundEffect[S]) {
	for _, name := range slices.Sorted(maps.Keys(c.bindings)) {
		if e, ok := c.bindings[name].(*boundEffect[S]); ok {
			effects = append(effects, e)
		}
	}
	return effects
}

// usesOutbox reports whether a service has an Outbox field or an Effect declaration.
func (c *Commands[S]) usesOutbox(state reflect.Type) bool {
	return len(c.effects()) > 0 || typed.Contains(state, "Outbox")
}

// initEffects checks that each Outbox of the state has exactly one Effect.
func (m *machine[S]) initEffects() error {
	if !m.commands.usesOutbox(reflect.TypeOf(m.state)) {
		return nil
	}
	if m.stateType == nil {
		return errOutboxUnsupported
	}
	undeclared, err := typed.FindFields(m.state, "Outbox")
	if err != nil {
		return err
	}
	m.effects = m.commands.effects()
	for _, e := range m.effects {
		outbox := e.attach(m.state)
		i := slices.IndexFunc(undeclared, func(f typed.Field) bool { return f.Pointer == outbox })
		if i < 0 {
			return fmt.Errorf("effect %s: the accessor must return the address of a state field that no other effect uses", e.declaration.Name)
		}
		undeclared = slices.Delete(undeclared, i, i+1)
	}
	if len(undeclared) > 0 {
		return fmt.Errorf("%s has no effect: declare one with statemachine.Effect, and pass it along with the commands", undeclared[0].Path)
	}
	return nil
}
