package smtest

import (
	"fmt"
	"reflect"

	"github.com/connectraft/connect/internal/state/value"
)

// fieldsBudget is the number of values that are searched in each field of the state after a command.
const fieldsBudget = 1 << 18

// newFields finds recorded commands that change a field which the state lacked when they were recorded.
// The zero value finds none.
type newFields struct {
	codec *value.Type
	// recordedState and recordedEarlier come from recordedTypes. recordedState is nil while new runs are replayed.
	recordedState   value.Structure
	recordedEarlier map[string]value.Structure
	// earlier is the next value of recordedTypes.Earlier.
	earlier map[string]value.Structure
}

// watch returns a function that checks a replica after each command of a run.
func (n *newFields) watch(run string, r *replica) (check func() error) {
	structure := n.recordedState
	if earlier := n.recordedEarlier[run]; earlier != nil && structure != nil {
		structure = earlier
	}
	if structure == nil || reflect.DeepEqual(structure, n.codec.Structure()) {
		return func() error { return nil }
	}

	n.earlier[run] = structure
	read := func() value.AddedFields {
		return n.codec.AddedFields(reflect.ValueOf(r.state()).Elem(), fieldsBudget, structure)
	}
	initial := read()
	return func() error {
		if changed := read().ChangedSince(initial); len(changed) > 0 {
			return fmt.Errorf("it fills the new fields %q, whose values would depend on the snapshot from which each node starts", changed)
		}
		return nil
	}
}
