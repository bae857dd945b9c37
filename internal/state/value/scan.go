package value

import (
	"reflect"
	"unsafe"
)

// This file has the first pass of an exact encoding; see sharing.go. It visits the same references
// as the second, but sorts nothing, and calls no marshaler.

// scan runs the first pass, unless the encoding is plain. parts receives a copy of e.
func (e encoder) scan(parts func(*encoder)) error {
	if e.sharing == nil {
		return nil
	}
	if parts(&e); e.err != nil {
		return e.err
	}
	return e.sharing.endScan()
}

// visitPart scans a variable. It appends notes to e.out and discards them.
func (e *encoder) visitPart(t *Type, in *field, at unsafe.Pointer) {
	if !t.hasTargets {
		return
	}
	outerField, outerOwner := e.field, e.owner
	if in != nil {
		e.field = e.field.enter(in)
	}
	if e.depth >= DepthMax {
		t.checkDepth(e, at)
	}
	if t.class != nil {
		e.visitVariable(t, at)
	}

	if old, isPreserved := e.cowState.preimageAt(t, at); isPreserved {
		e.appendEncoded(encoded{old.encoded, old.marks, old.base})
	} else if e.err == nil {
		e.enterTarget(t, at)
		e.depth++
		t.eachPart(at, e)
		e.depth--
	}
	e.field, e.owner, e.out = outerField, outerOwner, e.out[:0]
}

// partVisitor receives variables from eachPart. in is nil unless the variable is a struct's field.
type partVisitor interface {
	visitPart(t *Type, in *field, at unsafe.Pointer)
}

// eachPart visits the variables that a variable contains or directly refers to. It may omit those
// without targets, and omits the elements of a map on disk, which share nothing.
func (t *Type) eachPart(at unsafe.Pointer, v partVisitor) {
	if t.kind == KindStruct {
		for i := range t.fields {
			v.visitPart(t.fields[i].Type, &t.fields[i], unsafe.Add(at, t.fields[i].offset))
		}
		return
	}
	if t.elem == nil || !t.elem.hasTargets || t.kind != KindArray && *t.target(at) == nil {
		return
	}

	switch t.kind {
	case KindPointer:
		v.visitPart(t.elem, nil, *t.target(at))
	case KindSlice, KindArray:
		list := t.variable(at)
		for i := range list.Len() {
			v.visitPart(t.elem, nil, address(list.Index(i)))
		}
	case KindMap:
		elem := reflect.New(t.elem.goType).Elem()
		for entries := t.variable(at).MapRange(); entries.Next(); {
			elem.SetIterValue(entries)
			v.visitPart(t.elem, nil, address(elem))
		}
	case KindSorted:
		t.eachElement(t.sorted(at), v)
	}
}

// eachElement is separate from eachPart, whose variables its closure would move to the heap.
func (t *Type) eachElement(s Sorted, v partVisitor) {
	s.Each(func(_, elem reflect.Value) { v.visitPart(t.elem, nil, address(elem)) })
}
