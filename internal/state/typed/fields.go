package typed

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"

	"github.com/connectraft/connect/internal/state/value"
)

const statemachinePath = "github.com/connectraft/connect/statemachine"

// Field is a field of a state.
type Field struct {
	// Path names the field in messages, for example "State.Orders.Expiry".
	Path string
	// Position identifies the field in snapshots, like the keys of value.Initial: ".2.0" is the first field of the third.
	Position string
	// Pointer points to the field.
	Pointer any
}

// FindFields returns the fields of a state whose type is the named generic type of package statemachine, such as "Timers", in
// the order of their declaration. It searches nested structs too. It returns an error for each use of the type elsewhere, such as
// in a map, because Connect could not find such values. state must be a non-nil pointer.
func FindFields(state any, generic string) (fields []Field, err error) {
	var visit func(v reflect.Value, path, position string)
	visit = func(v reflect.Value, path, position string) {
		switch {
		case isInstance(v.Type(), generic):
			fields = append(fields, Field{path, position, v.Addr().Interface()})
		case !Contains(v.Type(), generic):
		case v.Kind() == reflect.Struct && !hidesInstance(v.Type(), generic):
			index := 0
			for f, inner := range v.Fields() {
				if f.Name != "_" { // blank fields are not stored
					visit(inner, path+"."+f.Name, fmt.Sprintf("%s.%d", position, index))
					index++
				}
			}
		default:
			err = errors.Join(err, fmt.Errorf("%s: %s must be an exported field of the state or of a nested struct, "+
				"not part of a collection or behind a pointer", path, generic))
		}
	}
	root := reflect.ValueOf(state).Elem()
	visit(root, root.Type().Name(), "")
	return fields, err
}

// Contains reports whether values of type t can contain the named generic type of package statemachine.
func Contains(t reflect.Type, generic string) bool {
	key := containsKey{t, generic}
	found, ok := containsCache.Load(key)
	if !ok {
		found = value.ContainsType(t, func(part reflect.Type) bool { return isInstance(part, generic) }, nil)
		containsCache.Store(key, found)
	}
	return found.(bool)
}

// containsCache maps a containsKey to the result of Contains, which every new machine needs. smtest creates thousands.
var containsCache sync.Map

type containsKey struct {
	t       reflect.Type
	generic string
}

// hidesInstance reports whether an unexported field of a struct contains the generic type.
func hidesInstance(t reflect.Type, generic string) bool {
	for f := range t.Fields() {
		if !f.IsExported() && Contains(f.Type, generic) {
			return true
		}
	}
	return false
}

func isInstance(t reflect.Type, generic string) bool {
	return t.PkgPath() == statemachinePath && strings.HasPrefix(t.Name()+"[", generic+"[")
}
