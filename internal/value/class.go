package value

import (
	"math/bits"
	"reflect"
	"slices"
)

// class is a set of pointer types, or of Go map types, whose values can be converted to each other.
// Only references of one class can be shared.
type class struct {
	goType reflect.Type // one of the types
	index  int          // position in Type.classes
	// size is a lower bound for the size of a target. Distinct targets therefore have distinct
	// addresses even after a right shift by shift.
	size  uintptr
	shift int
	// isHeld is set if a target could be part of a slice, of another target, or of the state's struct.
	isHeld bool
}

// classify sets the fields that sharing.go needs, in a result of Of and in all of its parts.
func (t *Type) classify(parts map[reflect.Type]*Type) {
	for _, part := range parts {
		if part.kind == kindMap {
			part.class = t.addClass(part.goType, part.size)
		} else if part.kind == kindPointer && part.elem.size > 0 { // empty values may have one address
			part.class = t.addClass(reflect.PointerTo(part.elem.goType), part.elem.size)
		}
	}

	pointerTo := map[*Type]*class{}
	for _, part := range parts {
		pointerTo[part] = t.findClass(reflect.PointerTo(part.goType))
	}
	t.pointerToRoot = &Type{kind: kindPointer, elem: t}
	t.pointerToRoot.hold(t, false, pointerTo)
	for _, part := range parts {
		if part.kind == kindPointer || part.kind == kindSlice || part.kind == kindBytes {
			part.hold(part.elem, part.kind != kindPointer, pointerTo)
		}
	}
}

// findClass returns the class of a pointer or map type, or nil.
func (t *Type) findClass(of reflect.Type) *class {
	for _, c := range t.classes {
		if c.goType.ConvertibleTo(of) {
			return c
		}
	}
	return nil
}

func (t *Type) addClass(of reflect.Type, size uintptr) *class {
	c := t.findClass(of)
	if c == nil {
		c = &class{goType: of, index: len(t.classes), size: size, shift: bits.Len(uint(size)) - 1}
		t.classes = append(t.classes, c)
	}
	return c
}

// hold adds to t.holds the classes that could point into part, and to part itself if isInterior is set.
func (t *Type) hold(part *Type, isInterior bool, pointerTo map[*Type]*class) {
	if c := pointerTo[part]; isInterior && c != nil && !slices.Contains(t.holds, c) {
		c.isHeld, t.holds = true, append(t.holds, c)
	}
	for _, f := range part.fields {
		t.hold(f.Type, true, pointerTo)
	}
	if part.kind == kindArray {
		t.hold(part.elem, true, pointerTo)
	}
}
