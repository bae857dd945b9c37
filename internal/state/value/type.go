// Package value encodes Go values using reflection, as CBOR (RFC 8949) for the log and the network.
// It also has what needs the memory layout of a state: views for snapshots, and checksums. Package
// jsonform has JSON and the other text forms for clients, and package typediff compares the versions
// of a type.
//
// A struct is encoded as an array of its fields in declaration order, so fields can be renamed or appended. Integers, strings and
// lists use the standard CBOR forms. A time is an array of Unix seconds and nanoseconds, and a duration is a count of
// nanoseconds. Map keys are sorted, so equal values have equal encodings.
//
// # Files
//
//	types           type.go, fieldtags.go, memory.go (unsafe access), marshaler.go (types with their own marshal methods)
//	encoding        encode.go, gomap.go, mapsort.go, element.go, depth.go (cycles and nesting)
//	decoding        decode.go, decoder.go, budget.go (memory for untrusted input), key.go (one field of an encoded value)
//	Maps            sorted.go, outline.go, parts.go, verbatim.go
//	snapshots       freezer.go (start here), frozen.go, guard.go, preimage.go, references.go, mapcopy.go
//	exact states    note.go (start here), zone.go, fieldsform.go, inner.go
//	sharing         sharing.go (start here), scan.go, class.go, bitmap.go, links.go, reach.go
//	state checks    exact.go, readback.go, deepcopy.go, collections.go
//	checksums       digest.go (start here), sample.go, rows.go, fieldsum.go, added.go, enums.go, cut.go, encodedsum.go
//	descriptions    layout.go (start here), shape.go, scanner.go, initial.go, foreign.go
package value

import (
	"encoding"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"
)

// Kind selects the encoding of a Type, and its form in package jsonform. The order matters: functions
// test ranges of kinds, such as the booleans, numbers and strings up to KindString, and the composite
// kinds from KindStruct on.
type Kind uint8

// The values of Kind. They are not stored.
const (
	KindBool Kind = iota
	KindInt
	KindUint
	KindFloat32
	KindFloat64
	KindString
	KindBytes
	KindTime
	KindDuration
	KindBinary // has MarshalBinary and UnmarshalBinary
	KindText   // has MarshalText and UnmarshalText
	KindJSON   // only in package jsonform: has MarshalJSON or UnmarshalJSON, and any JSON form
	KindStruct
	KindSlice
	KindArray
	KindMap
	KindSorted
	KindPointer
)

// Type is the codec for one Go type. It is safe for concurrent use, except for SetNotes.
//
// Invariants:
//
//   - Types form a graph, which has cycles if the Go type is recursive. A function that follows pointers, slices or maps without
//     a value to guide it must remember the Types that it has visited.
//   - Every unsafe.Pointer that is passed with a Type points to a variable of goType. Nothing checks this; see memory.go.
//   - The encoding contains no names and no types. Logs, snapshots and state files store it, so the kind chosen for a Go type and
//     the order of fields are part of their formats.
type Type struct {
	goType reflect.Type
	size   uintptr // goType.Size()
	kind   Kind
	fields []field
	key    *Type        // key type of a map
	elem   *Type        // element type of a slice, array, map or pointer
	elems  reflect.Type // []elem, for Go maps

	largestItem uintptr // the maximum itemSize of all parts; set only in the result of Of

	zeroForm        func() *zeroForm // KindBinary and KindText only
	underlying      *Type            // KindBinary and KindText only; see underlyingOf
	hasInlineCustom bool             // is KindBinary or KindText, or contains one directly in a struct or an array

	hasPointers bool            // is KindBinary or KindText, and its copies may share memory
	unpadded    func() []extent // see referenceAt

	fieldsForm *fieldsForm // KindBinary and KindText only; may be nil
	// class is set for a Go map, a Sorted map, and a pointer to a value that is not empty. hasTargets
	// is set if the type has a class or can reach one. pointerClass is that of a pointer to the type.
	class, pointerClass *class
	hasTargets          bool
	// holds lists the classes that could point into the elements of a slice, or into the target of a
	// pointer. stride is the size of one such element or target.
	holds   []*class
	stride  uintptr
	isSlice bool // also for a marshaler
	// targetOffset is the offset of Sorted.Root, and 0 for other kinds; see target.
	targetOffset uintptr

	// These are set only in the result of Of. classes has the classes of all parts.
	notes         Notes
	classes       []*class
	pointerToRoot *Type
}

// field is an encoded field of a struct. Its position in Type.fields identifies it in the encoding. That can differ from index,
// its position in the Go struct, because blank fields are skipped.
type field struct {
	*Type
	index  int
	offset uintptr
	name   string // see FieldName
	path   string // one way to reach the field, such as "main.State.Rows[].Due"

	hasUncheckedTag bool
}

// String names the field in messages. f is nil for a state that is not a struct.
func (f *field) String() string {
	if f == nil {
		return "the state"
	}
	return f.path
}

// isUnchecked reports whether the field has the tag snapshot:"unchecked". f may be nil.
func (f *field) isUnchecked() bool { return f != nil && f.hasUncheckedTag }

// enter returns the value of encoder.field inside a field of a struct that f contains. f may be nil.
func (f *field) enter(inner *field) *field {
	if f.isUnchecked() {
		return f
	}
	return inner
}

// Of returns the codec for t. If t cannot be encoded losslessly, the error lists the path of each unsupported component.
func Of(t reflect.Type) (*Type, error) {
	b := builder{known: map[reflect.Type]*Type{}}
	result := b.of(t, t.String())
	for _, m := range b.maps { // checked last, when recursive types are complete
		if part := m.key.findInline((*Type).isInvalidInKey); part != nil {
			b.foreign = m.foreign
			b.reject(m.path, fmt.Sprintf("a map with keys of type %v cannot be stored; use a string or an integer as the key", part.goType))
		}
	}
	for _, part := range b.known {
		part.hasInlineCustom = part.findInline((*Type).isCustom) != nil
		result.largestItem = max(result.largestItem, part.itemSize())
	}
	result.classify(b.known)
	return result, errors.Join(append(b.errs, b.advice)...)
}

// builder constructs the codecs for a possibly recursive type and its components.
type builder struct {
	known map[reflect.Type]*Type
	maps  []mapAt
	errs  []error
	// foreign is the outermost type of another module around the current component, or nil.
	foreign reflect.Type
	// advice is set if such a type has caused an error.
	advice error
}

// mapAt records a map's key type, its path and builder.foreign for later validation.
type mapAt struct {
	key     *Type
	path    string
	foreign reflect.Type
}

func (b *builder) reject(path, reason string) {
	b.errs = append(b.errs, fmt.Errorf("%s: %s", path, reason))
	if b.foreign != nil {
		b.advice = errors.New(ForeignAdvice(b.foreign.String()))
	}
}

func (b *builder) of(t reflect.Type, path string) *Type {
	if known := b.known[t]; known != nil {
		return known
	}
	if b.foreign == nil && isForeign(t) {
		b.foreign = t
		defer func() { b.foreign = nil }()
	}

	result := &Type{goType: t, size: t.Size()}
	result.zeroForm = sync.OnceValue(result.newZeroForm) // lazy: package variables may not be initialized yet
	result.unpadded = sync.OnceValue(func() []extent { return appendUnpadded(nil, t, 0) })
	b.known[t] = result
	if embedded := promotedMarshaler(t); embedded != nil {
		b.reject(path, fmt.Sprintf("the marshal methods of the embedded %v would omit the other fields; use a named field", embedded))
		return result
	}
	switch {
	case t == reflect.TypeFor[time.Time]():
		result.kind = KindTime
	case t == reflect.TypeFor[time.Duration]():
		result.kind = KindDuration
	case t.Kind() == reflect.Pointer: // checked before marshalers, because a pointer inherits its target's methods
		result.kind, result.elem = KindPointer, b.of(t.Elem(), path)
	case hasBinary(t):
		result.kind, result.underlying, result.hasPointers = KindBinary, b.underlyingOf(t, path), hasPointers(t)
	case HasText(t):
		result.kind, result.underlying, result.hasPointers = KindText, b.underlyingOf(t, path), hasPointers(t)
	default:
		b.compose(result, t, path)
	}
	if result.isCustom() && result.underlying == nil {
		result.fieldsForm = fieldsFormOf(t, path)
	}
	return result
}

func hasBinary(t reflect.Type) bool {
	return hasMethods[encoding.BinaryMarshaler, encoding.BinaryUnmarshaler](t)
}

// HasText reports whether a pointer to t has MarshalText and UnmarshalText.
func HasText(t reflect.Type) bool {
	return hasMethods[encoding.TextMarshaler, encoding.TextUnmarshaler](t)
}

// promotedMarshaler returns the type of an embedded field whose promoted marshaler would drop the struct's other fields, or nil.
// Reflection cannot distinguish promoted methods from the struct's own, so both cases are rejected.
func promotedMarshaler(t reflect.Type) reflect.Type {
	if t.Kind() != reflect.Struct || !hasBinary(t) && !HasText(t) {
		return nil
	}
	for f := range t.Fields() {
		of := f.Type
		if of.Kind() == reflect.Pointer {
			of = of.Elem()
		}
		switch {
		case !f.Anonymous || !hasBinary(of) && !HasText(of):
		case t.NumField() > 1:
			return f.Type
		default:
			return promotedMarshaler(of)
		}
	}
	return nil
}

// hasMethods reports whether *t implements both M and U.
func hasMethods[M, U any](t reflect.Type) bool {
	pointer := reflect.PointerTo(t)
	return pointer.Implements(reflect.TypeFor[M]()) && pointer.Implements(reflect.TypeFor[U]())
}

func (b *builder) compose(result *Type, t reflect.Type, path string) {
	switch t.Kind() {
	case reflect.Bool:
		result.kind = KindBool
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		result.kind = KindInt
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		result.kind = KindUint
	case reflect.Float32:
		result.kind = KindFloat32
	case reflect.Float64:
		result.kind = KindFloat64
	case reflect.String:
		result.kind = KindString
	case reflect.Slice:
		result.kind, result.elem = KindSlice, b.of(t.Elem(), path+"[]")
		if t.Elem().Kind() == reflect.Uint8 && result.elem.kind == KindUint {
			result.kind = KindBytes
		}
	case reflect.Array:
		result.kind, result.elem = KindArray, b.of(t.Elem(), path+"[]")
	case reflect.Map:
		result.kind, result.elems = KindMap, reflect.SliceOf(t.Elem())
		result.key, result.elem = b.of(t.Key(), path+" (key)"), b.of(t.Elem(), path+"[]")
		b.maps = append(b.maps, mapAt{result.key, path, b.foreign})
	case reflect.Struct:
		if key, elem := sortedTypes(t); key != nil {
			result.kind, result.targetOffset = KindSorted, rootOffset(t)
			result.key, result.elem = b.of(key, path+" (key)"), b.of(elem, path+"[]")
			b.maps = append(b.maps, mapAt{result.key, path, b.foreign})
			return
		}
		result.kind = KindStruct
		b.structure(result, t, path)
	default:
		b.reject(path, fmt.Sprintf("a %v cannot be stored", t))
	}
}

// isInvalidInKey reports whether a part of a map key makes it unusable. Such a part could give distinct keys the same encoding, or
// make a decoded key impossible to look up, as with a NaN or a pointer.
func (t *Type) isInvalidInKey() bool {
	isInvalidKind := slices.Contains([]Kind{KindFloat32, KindFloat64, KindPointer, KindTime}, t.kind)
	return isInvalidKind || (t.isCustom() && WrapsMarshalerPointer(t.goType))
}

// findInline returns the first type that matches among t and those that it stores inline, in structs
// and arrays. It returns nil if there is none.
func (t *Type) findInline(matches func(*Type) bool) *Type {
	if matches(t) {
		return t
	}
	if t.kind == KindArray {
		return t.elem.findInline(matches)
	}
	for _, f := range t.fields {
		if part := f.findInline(matches); part != nil {
			return part
		}
	}
	return nil
}

func (b *builder) structure(result *Type, t reflect.Type, path string) {
	for f := range t.Fields() {
		if f.Name == "_" {
			continue
		}
		at := path + "." + f.Name
		if !f.IsExported() {
			b.reject(at, "an unexported field cannot be stored")
			continue
		}
		next := field{Type: b.of(f.Type, at), index: f.Index[0], offset: f.Offset, name: FieldName(f), path: at,
			hasUncheckedTag: hasUncheckedTag(f)}
		if tag := f.Tag.Get("connect"); IsURLTag(tag) && !next.takesBytes() {
			b.reject(at, fmt.Sprintf("the tag connect:%q requires a []byte field", tag))
		}
		result.fields = append(result.fields, next)
	}
}

// HasCustom reports whether the type contains a custom marshaler, which may fail to decode its own output.
func (t *Type) HasCustom() bool { return t.contains(map[*Type]bool{}, (*Type).isCustom) }

// contains reports whether t or a type that it can reach matches. t may be nil.
func (t *Type) contains(seen map[*Type]bool, matches func(*Type) bool) bool {
	if t == nil || seen[t] {
		return false
	}
	seen[t] = true
	for _, f := range t.fields {
		if f.contains(seen, matches) {
			return true
		}
	}
	return matches(t) || t.key.contains(seen, matches) || t.elem.contains(seen, matches)
}

// Kind returns the kind of the type.
func (t *Type) Kind() Kind { return t.kind }

// Go returns the Go type.
func (t *Type) Go() reflect.Type { return t.goType }

// ContainsType reports whether t matches, or the type of a field or an element at any depth. Unlike a
// [Type], it enters unexported fields and types with marshal methods. It does not enter the keys of
// maps, nor the fields for which skips returns true. skips may be nil.
func ContainsType(t reflect.Type, matches func(reflect.Type) bool, skips func(reflect.StructField) bool) bool {
	seen := map[reflect.Type]bool{}
	var search func(reflect.Type) bool
	search = func(t reflect.Type) bool {
		if seen[t] {
			return false
		}
		seen[t] = true

		switch t.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			return matches(t) || search(t.Elem())
		case reflect.Struct:
			for f := range t.Fields() {
				if isSkipped := skips != nil && skips(f); !isSkipped && search(f.Type) {
					return true
				}
			}
		}
		return matches(t)
	}
	return search(t)
}
