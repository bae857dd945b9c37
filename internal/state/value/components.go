package value

import "reflect"

// Components returns the Go type itself, followed by those of its fields, keys and elements at any
// depth, each once. It does not enter types with marshal methods.
func (t *Type) Components() []reflect.Type {
	positions := map[*Type]int{}
	new(Layout).add(t, positions)

	components := make([]reflect.Type, len(positions))
	for part, i := range positions {
		components[i] = part.goType
	}
	return components
}
