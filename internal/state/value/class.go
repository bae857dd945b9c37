package value

import (
	"math/bits"
	"reflect"
	"slices"
)

// class is a set of pointer, Go map or Sorted map types whose values can be converted to each other.
// Only references of one class can be shared.
type class struct {
	goType reflect.Type // one of the types
	index  int          // position in Type.classes
	// size is a lower bound for the size of a target, and step for the distance between two. Distinct
	// targets therefore have distinct addresses even after a right shift by shift. The step is smaller
	// only for arrays that can start at any element of a slice.
	size, step uintptr
	shift      int
	// isHeld is set if a target could be part of a slice, of another target, or of the state's struct.
	isHeld bool
}

// rootBytesMin is a lower bound for the size of the target of Sorted.Root.
const rootBytesMin = 32

// classify sets the fields that sharing.go needs, in a result of Of and in all of its parts.
func (t *Type) classify(parts map[reflect.Type]*Type) {
	for _, part := range parts {
		switch {
		case part.kind == KindMap:
			part.class = t.addClass(part.goType, part.size)
		case part.kind == KindSorted:
			part.class = t.addClass(part.goType, rootBytesMin)
			part.class.isHeld = true
		case part.kind == KindPointer && part.elem.size > 0: // empty values may have one address
			part.class = t.addClass(reflect.PointerTo(part.elem.goType), part.elem.size)
		}
	}

	t.pointerToRoot = &Type{kind: KindPointer, elem: t, stride: t.size}
	t.holdParts(t.pointerToRoot, t.goType)
	for _, part := range parts {
		part.pointerClass = t.classOfPointer(part.goType)
		part.hasTargets = part.contains(map[*Type]bool{}, func(p *Type) bool { return p.class != nil })
		if part.isSlice = part.goType.Kind() == reflect.Slice; part.isSlice {
			part.stride = part.goType.Elem().Size()
			t.holdElements(part, part.goType.Elem())
		} else if part.kind == KindPointer {
			part.stride = part.elem.size
			t.holdParts(part, part.elem.goType)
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
		c = &class{goType: of, index: len(t.classes), size: size}
		c.setStep(size)
		t.classes = append(t.classes, c)
	}
	return c
}

func (c *class) setStep(step uintptr) { c.step, c.shift = step, bits.Len(uint(step))-1 }

func (t *Type) classOfPointer(to reflect.Type) *class { return t.findClass(reflect.PointerTo(to)) }

// holdParts adds to holder.holds the classes of t that could point to the fields or elements of a
// variable. It inspects Go types, because a pointer may also refer to a part of a marshaler.
func (t *Type) holdParts(holder *Type, variable reflect.Type) {
	if variable.Kind() == reflect.Array {
		t.holdElements(holder, variable.Elem())
	} else if variable.Kind() == reflect.Struct {
		for f := range variable.Fields() {
			if f.IsExported() {
				holder.hold(t.classOfPointer(f.Type))
				t.holdParts(holder, f.Type)
			}
		}
	}
}

// holdElements adds the classes that could point into a slice or an array. Those include pointers
// to arrays, which a conversion creates from a slice.
func (t *Type) holdElements(holder *Type, elem reflect.Type) {
	holder.hold(t.classOfPointer(elem))
	t.holdParts(holder, elem)

	for _, other := range t.classes {
		isArray := other.goType.Kind() == reflect.Pointer && other.goType.Elem().Kind() == reflect.Array
		if isArray && other.goType.Elem().Elem() == elem && other != holder.class {
			other.setStep(elem.Size())
			holder.hold(other)
		}
	}
}

// hold adds a class to t.holds. c may be nil.
func (t *Type) hold(c *class) {
	if c != nil && !slices.Contains(t.holds, c) {
		c.isHeld, t.holds = true, append(t.holds, c)
	}
}
