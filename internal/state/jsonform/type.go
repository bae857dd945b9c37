// Package jsonform converts Go values to and from the forms in which clients and operators see them.
// These are JSON and the forms that contain it or share its rules: URL queries, RESP arguments and
// responses, OpenAPI schemas, and listings of a state. Package value has the stored encoding.
//
// [Of] returns the form that shows every field. [Type.HTTPForm] derives from it the form that obeys
// json:"-" and a type's JSON methods.
//
// # Files
//
//	forms             type.go, httpform.go (start here), clientlayout.go (for comparing releases)
//	tags and methods  tag.go, hidden.go, methods.go, standard.go (calls of encoding/json)
//	JSON              json.go and jsonparser.go (decoding), jsonencode.go
//	HTTP              query.go, schema.go (OpenAPI)
//	RESP              args.go, tree.go
//	listings          browse.go, path.go
package jsonform

import (
	"reflect"
	"slices"
	"unsafe"

	"github.com/connectraft/connect/internal/state/value"
)

// Type is one form of a Go type. It is safe for concurrent use.
//
// Types form a graph, which has cycles if the Go type is recursive. Every unsafe.Pointer that is
// passed with a Type points to a variable of goType.
type Type struct {
	stored *value.Type
	part   *value.Part // describes stored
	goType reflect.Type
	size   uintptr // goType.Size()
	kind   value.Kind
	isText bool // has MarshalText and UnmarshalText, regardless of kind; for value.KindJSON, see jsonIsText
	fields []field
	key    *Type        // key type of a map
	elem   *Type        // element type of a slice, array, map or pointer
	elems  reflect.Type // []elem, for Go maps
	mode   formMode

	// isStandard is set only in a result of HTTPForm, if encoding/json converts the values.
	isStandard bool
	// isConverted is set if that is because of the type's own methods, and not because of a tag.
	isConverted bool
	// largestItem is the result of LargestItem for goType. It is set only with isStandard.
	largestItem uintptr
}

// field is a field of a struct. index is its position in the Go struct.
type field struct {
	*Type
	index  int
	offset uintptr
	name   string // see value.FieldName
	tag    tagOptions
}

// Of returns the form that shows all stored fields, and ignores JSON methods. stored must be a result
// of value.Of.
func Of(stored *value.Type) *Type {
	layout := stored.Layout()
	types := make([]Type, len(layout))
	for i, component := range stored.Components() {
		goType := component.Go()
		types[i] = Type{stored: component, part: &layout[i], goType: goType, size: goType.Size(),
			kind: component.Kind(), isText: value.HasText(goType)}
		types[i].complete(types)
	}
	return &types[0]
}

// complete adds the components. types has the order of the layout.
func (t *Type) complete(types []Type) {
	switch of := t.part.Of; {
	case t.kind == value.KindBytes:
		t.elem = ofComponent(t.goType.Elem())
	case t.part.IsList():
		t.elem = &types[of[0]]
	case t.kind == value.KindSorted:
		t.key, t.elem = &types[of[0]], &types[of[1]]
	case t.kind == value.KindMap:
		t.key, t.elem, t.elems = &types[of[0]], &types[of[1]], reflect.SliceOf(t.goType.Elem())
	}

	for i, name := range t.part.Fields {
		f, _ := t.goType.FieldByName(name)
		t.fields = append(t.fields, field{Type: &types[t.part.Of[i]], index: f.Index[0], offset: f.Offset,
			name: value.FieldName(f), tag: tagOptionsOf(f)})
	}
}

// ofComponent is like Of, for a Go type that occurs in a valid type.
func ofComponent(t reflect.Type) *Type {
	stored, _ := value.Of(t)
	return Of(stored)
}

// LargestItem is like [value.Type.LargestItem].
func (t *Type) LargestItem() int { return t.stored.LargestItem() }

func (t *Type) entrySize() uintptr { return t.key.size + t.elem.size }

// HasInput reports whether the type is anything but a struct whose fields all have one of the given
// Go indexes.
func (t *Type) HasInput(ignored []int) bool {
	isInput := func(f field) bool { return !slices.Contains(ignored, f.index) }
	return t.kind != value.KindStruct || slices.ContainsFunc(t.fields, isInput)
}

// WithoutField returns a copy of a struct type that ignores the field with the given Go index.
func (t *Type) WithoutField(index int) *Type {
	without := *t
	without.fields = slices.DeleteFunc(slices.Clone(t.fields), func(f field) bool { return f.index == index })
	return &without
}

// ElemOfField returns the element type of the list in a struct's field.
func (t *Type) ElemOfField(name string) *Type { return t.fieldOf(name).elem }

// in returns the field's variable in an addressable struct.
func (f *field) in(v reflect.Value) reflect.Value {
	if !f.isStandard { // only a standard field can belong to a flattened struct
		return v.Field(f.index)
	}
	return f.variable(unsafe.Add(address(v), f.offset))
}

// address returns the address of v. It panics if v is not addressable.
func address(v reflect.Value) unsafe.Pointer { return unsafe.Pointer(v.UnsafeAddr()) }

// variable is the inverse of address.
func (t *Type) variable(at unsafe.Pointer) reflect.Value { return reflect.NewAt(t.goType, at).Elem() }

// sorted returns the map in an addressable variable of value.KindSorted.
func sorted(v reflect.Value) value.Sorted { return v.Addr().Interface().(value.Container).Stored() }

// view returns b as a string without copying it.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
