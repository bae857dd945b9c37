package smtest

import (
	"fmt"
	"reflect"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
)

// A write that changes a copy is deterministic, so no comparison of states finds it. The code here looks for such lines.

// lostToReceiver returns an error if a write has the state as a value receiver, and changes an exported field of it.
// An unexported one may be meant to hold a value during the call. statemachine.NewMachine has already rejected all such writes,
// unless the state has an embedded field, or only Go maps.
func (s *subject) lostToReceiver(d *typed.Declaration) error {
	if s.stateType.Kind() != reflect.Pointer || s.stateType.Elem().Kind() != reflect.Struct {
		return nil
	}
	state := s.stateType.Elem()
	for _, change := range s.source().ReceiverChanges(locate(d.Func), state.Name()) {
		field, ok := state.FieldByName(change.Field)
		if !ok || len(field.Index) != 1 || !field.IsExported() {
			continue
		}
		isMap := reflect.PointerTo(field.Type).Implements(reflect.TypeFor[value.Container]())
		if isMap || !change.IsCall {
			return fmt.Errorf("the write %s%s has a value receiver, so %s changes a copy of the state, and the change is lost.\n"+
				"Declare it as func (%s *%s) %s", d.Name, s.place(d.Func), change.Place, change.Receiver, state.Name(), change.Method)
		}
	}
	return nil
}
