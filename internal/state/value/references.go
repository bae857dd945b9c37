package value

import "reflect"

// referenceDepthMax limits the nesting that References follows, which also ends pointer cycles.
const referenceDepthMax = 64

// References returns all pointer, slice and Go map variables that an addressable element reaches. Elements with equal encodings
// have corresponding results. ok is false if the element can also be modified through other references: those in a Sorted, in a
// custom marshaler, or in the entries of a Go map.
func (f *MapField) References(elem reflect.Value) (variables []reflect.Value, ok bool) {
	ok = f.of.elem.addReferences(&variables, elem, 0)
	return variables, ok
}

func (t *Type) addReferences(variables *[]reflect.Value, v reflect.Value, depth int) bool {
	if k := t.kind; k == KindPointer || k == KindBytes || k == KindSlice || k == KindMap {
		*variables = append(*variables, t.variable(address(v)))
	}
	ok := depth < referenceDepthMax && t.kind != KindSorted && !t.hasPointers
	switch {
	case !ok:
	case t.kind == KindStruct:
		for _, f := range t.fields {
			ok = ok && f.addReferences(variables, v.Field(f.index), depth+1)
		}
	case t.kind == KindPointer && !v.IsNil():
		ok = t.elem.addReferences(variables, v.Elem(), depth+1)
	case t.kind == KindMap && v.Len() > 0:
		ok = t.key.isPlain() && t.elem.isPlain()
	case (t.kind == KindSlice || t.kind == KindArray) && !t.elem.isPlain():
		for i := 0; ok && i < v.Len(); i++ {
			ok = t.elem.addReferences(variables, v.Index(i), depth+1)
		}
	}
	return ok
}

// ElementSums returns the [Digest.Sums] of an addressable element.
func (f *MapField) ElementSums(elem reflect.Value) []uint64 { return f.of.elem.Digest(elem).Sums }
