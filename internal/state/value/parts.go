package value

import (
	"bytes"
	"reflect"
	"unsafe"
)

// Parts splits v into its Sorted maps and its plain fields, and reports whether it has nothing else.
// v must be addressable, and the results alias it.
func (t *Type) Parts(v reflect.Value) (maps []Sorted, plain []reflect.Value, ok bool) {
	switch {
	case t.kind == KindSorted:
		return []Sorted{t.sorted(address(v))}, nil, true
	case t.isPlain():
		return nil, []reflect.Value{v}, true
	}
	ok = t.kind == KindStruct
	for i := 0; ok && i < len(t.fields); i++ {
		m, p, isSplit := t.fields[i].Parts(v.Field(t.fields[i].index))
		maps, plain, ok = append(maps, m...), append(plain, p...), isSplit
	}
	return maps, plain, ok
}

// Saved is a copy of a plain variable, used for cheap change detection.
type Saved struct {
	// The copy is typed, which keeps its strings alive so that their addresses cannot be reused.
	variable, copy reflect.Value
	now, before    []byte // raw memory of variable and copy
}

// NewSaved copies a plain variable, which must be addressable.
func NewSaved(v reflect.Value) *Saved {
	memory := func(v reflect.Value) []byte { return unsafe.Slice((*byte)(address(v)), v.Type().Size()) }
	c := Addressable(v)
	return &Saved{variable: v, copy: c, now: memory(v), before: memory(c)}
}

// Save copies the variable again.
func (s *Saved) Save() { s.copy.Set(s.variable) }

// IsUnchanged reports whether the variable has the same memory as its copy. An equal string at another address counts as a change.
func (s *Saved) IsUnchanged() bool { return bytes.Equal(s.now, s.before) }
