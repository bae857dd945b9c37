package typed

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/connectraft/connect/internal/state/value"
)

// contextValidator is a common form of Validate that Connect does not call. Other signatures are
// accepted, because the command itself may call such a method, for example with the state.
type contextValidator interface{ Validate(context.Context) error }

// CheckValidators returns an error if the arguments of a command have a method Validate that would
// never be called. An argument type that is a Validator decides alone which of its parts to check.
//
// The result is not part of Err, because a client can still call a service that has such types.
func (d *Declaration) CheckValidators() error {
	if d.Err != nil || d.IsInternal || d.validates {
		return nil
	}

	components := d.args.Components()
	switch i := slices.IndexFunc(components, hasUncalledValidate); {
	case i == 0:
		return fmt.Errorf("command %s: the method Validate of %v would never be called, because it "+
			"takes a context: want Validate() error", d.Name, d.args.Go())
	case i > 0:
		return fmt.Errorf("command %s: the method Validate of %v would never be called, because it is "+
			"nested in the arguments %v: give the arguments a named type with a method Validate() error, "+
			"which checks the parts that the command uses", d.Name, components[i].Go(), d.args.Go())
	}
	return nil
}

// hasUncalledValidate reports whether t, as a part of the arguments, has a method Validate other than
// that of Paging, which validatePaging calls.
func hasUncalledValidate(component *value.Type) bool {
	t := component.Go()
	switch pointer := reflect.PointerTo(t); {
	case pointer.Implements(reflect.TypeFor[contextValidator]()):
		return true
	case !pointer.Implements(reflect.TypeFor[Validator]()):
		return false
	}
	return !isInstance(t, "Paging") && !embedsPaging(t)
}

// embedsPaging reports whether t may have the method Validate of an embedded Paging. Package reflect
// cannot distinguish that from a method of its own.
func embedsPaging(t reflect.Type) bool {
	isPaging := func(f reflect.StructField) bool {
		return f.Anonymous && f.Name == "Paging" && Contains(f.Type, "Paging")
	}
	return t.Kind() == reflect.Struct && slices.ContainsFunc(reflect.VisibleFields(t), isPaging)
}
