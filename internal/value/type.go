// Package value encodes Go values by their types: for the log and the network as CBOR (RFC 8949), for
// people as words of a command line and as JSON.
//
// A struct is an array of its fields in their order, so fields may be renamed and new ones may follow the
// last. Integers, strings and lists have the forms that any CBOR library reads. A time is an array of
// seconds since 1970 and nanoseconds, a duration its nanoseconds. Keys of maps are sorted, so equal values
// have equal encodings.
package value

import (
	"encoding"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

type kind uint8

const (
	kindBool kind = iota
	kindInt
	kindUint
	kindFloat32
	kindFloat64
	kindString
	kindBytes
	kindTime
	kindDuration
	kindBinary // has MarshalBinary and UnmarshalBinary
	kindText   // has MarshalText and UnmarshalText
	kindStruct
	kindSlice
	kindArray
	kindMap
	kindSorted // a Sorted
	kindPointer
)

// Type knows how the values of one Go type are encoded. It does not change, and its methods may be called
// from many goroutines.
type Type struct {
	goType reflect.Type
	size   uintptr // of a variable in memory
	kind   kind
	isText bool // has MarshalText and UnmarshalText, whatever kind says
	fields []field
	key    *Type        // of a map
	elem   *Type        // of a slice, an array, a map or a pointer
	elems  reflect.Type // of a Go map: a slice of its elements

	largestItem uintptr // the maximum itemSize of all parts; set only in the result of Of

	blank    func() *blank // of kindBinary and kindText
	core     *Type         // of kindBinary and kindText: see coreOf
	hasBlank bool          // is kindBinary or kindText, or contains one directly in a struct or an array

	hasPointers bool            // is kindBinary or kindText, and its copies may share memory
	unpadded    func() []extent // see referenceAt
}

type field struct {
	*Type
	index  int
	offset uintptr // from the address of the struct
	name   string  // as people write it
	tag    tagOptions
}

// Of returns how values of a type are encoded. It refuses a type that cannot be encoded without loss, and names the
// path to each offending part.
func Of(t reflect.Type) (*Type, error) {
	b := builder{known: map[reflect.Type]*Type{}}
	result := b.of(t, t.String())
	for _, m := range b.maps { // when all types are known in full
		if part := m.key.unfitKey(); part != nil {
			b.refuse(m.path, fmt.Sprintf("a map with keys of type %v cannot be stored", part.goType))
		}
	}
	for _, part := range b.known {
		part.hasBlank = part.findBlank()
		result.largestItem = max(result.largestItem, part.itemSize())
	}
	return result, errors.Join(b.errs...)
}

// builder makes a type and those that it is made of. Types may be recursive.
type builder struct {
	known map[reflect.Type]*Type
	maps  []mapAt
	errs  []error
}

// mapAt is a map type that was found at a path.
type mapAt struct {
	key  *Type
	path string
}

func (b *builder) refuse(path, why string) {
	b.errs = append(b.errs, fmt.Errorf("%s: %s", path, why))
}

func (b *builder) of(t reflect.Type, path string) *Type {
	if known := b.known[t]; known != nil {
		return known
	}
	result := &Type{goType: t, size: t.Size()}
	result.blank = sync.OnceValue(result.newBlank) // lazy: package variables may not be initialized yet
	result.unpadded = sync.OnceValue(func() []extent { return appendUnpadded(nil, t, 0) })
	b.known[t] = result
	result.isText = hasText(t)
	if embedded := promotedMarshaler(t); embedded != nil {
		b.refuse(path, fmt.Sprintf("the marshal methods of the embedded %v would omit the other fields; use a named field", embedded))
		return result
	}
	switch {
	case t == reflect.TypeFor[time.Time]():
		result.kind = kindTime
	case t == reflect.TypeFor[time.Duration]():
		result.kind = kindDuration
	case t.Kind() == reflect.Pointer: // before the methods: a pointer has those of what it points to
		result.kind, result.isText, result.elem = kindPointer, false, b.of(t.Elem(), path)
	case hasBinary(t):
		result.kind, result.core, result.hasPointers = kindBinary, b.coreOf(t, path), hasPointers(t)
	case result.isText:
		result.kind, result.core, result.hasPointers = kindText, b.coreOf(t, path), hasPointers(t)
	default:
		b.compose(result, t, path)
	}
	return result
}

func hasBinary(t reflect.Type) bool {
	return hasMethods[encoding.BinaryMarshaler, encoding.BinaryUnmarshaler](t)
}

func hasText(t reflect.Type) bool {
	return hasMethods[encoding.TextMarshaler, encoding.TextUnmarshaler](t)
}

// promotedMarshaler returns the type of an embedded field whose marshal methods would encode a whole struct that has
// other fields too, or nil. Reflection cannot tell promoted methods from the struct's own, so both are refused.
func promotedMarshaler(t reflect.Type) reflect.Type {
	if t.Kind() != reflect.Struct || !hasBinary(t) && !hasText(t) {
		return nil
	}
	for f := range t.Fields() {
		of := f.Type
		if of.Kind() == reflect.Pointer {
			of = of.Elem()
		}
		switch {
		case !f.Anonymous || !hasBinary(of) && !hasText(of):
		case t.NumField() > 1:
			return f.Type
		default:
			return promotedMarshaler(of)
		}
	}
	return nil
}

// hasMethods reports whether values of the type can be written by M and read by U.
func hasMethods[M, U any](t reflect.Type) bool {
	pointer := reflect.PointerTo(t)
	return pointer.Implements(reflect.TypeFor[M]()) && pointer.Implements(reflect.TypeFor[U]())
}

func (b *builder) compose(result *Type, t reflect.Type, path string) {
	switch t.Kind() {
	case reflect.Bool:
		result.kind = kindBool
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		result.kind = kindInt
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		result.kind = kindUint
	case reflect.Float32:
		result.kind = kindFloat32
	case reflect.Float64:
		result.kind = kindFloat64
	case reflect.String:
		result.kind = kindString
	case reflect.Slice:
		result.kind, result.elem = kindSlice, b.of(t.Elem(), path+"[]")
		if t.Elem().Kind() == reflect.Uint8 && result.elem.kind == kindUint {
			result.kind = kindBytes
		}
	case reflect.Array:
		result.kind, result.elem = kindArray, b.of(t.Elem(), path+"[]")
	case reflect.Map:
		result.kind, result.elems = kindMap, reflect.SliceOf(t.Elem())
		result.key, result.elem = b.of(t.Key(), path+" (key)"), b.of(t.Elem(), path+"[]")
		b.maps = append(b.maps, mapAt{result.key, path})
	case reflect.Struct:
		if key, elem := sortedTypes(t); key != nil {
			result.kind = kindSorted
			result.key, result.elem = b.of(key, path+" (key)"), b.of(elem, path+"[]")
			b.maps = append(b.maps, mapAt{result.key, path})
			return
		}
		result.kind = kindStruct
		b.structure(result, t, path)
	default:
		b.refuse(path, fmt.Sprintf("a %v cannot be stored", t))
	}
}

// unfitKey returns the part that makes a type unusable as a map key, or nil. With such a part, different keys could
// share an encoding, or a decoded key could not be found: a NaN equals nothing, and a decoded pointer equals no
// existing one.
func (t *Type) unfitKey() *Type {
	switch t.kind {
	case kindFloat32, kindFloat64, kindPointer, kindTime:
		return t
	case kindBinary, kindText:
		if isNeverFound(t.goType) {
			return t
		}
	case kindArray:
		return t.elem.unfitKey()
	case kindStruct:
		for _, f := range t.fields {
			if part := f.unfitKey(); part != nil {
				return part
			}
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
			b.refuse(at, "an unexported field cannot be stored")
			continue
		}
		next := field{Type: b.of(f.Type, at), index: f.Index[0], offset: f.Offset, name: FieldName(f), tag: tagOptionsOf(f)}
		if tag := next.tag.inURL; IsURLTag(tag) && next.wordType().kind != kindBytes {
			b.refuse(at, fmt.Sprintf("the tag connect:%q requires a []byte field", tag))
		}
		result.fields = append(result.fields, next)
	}
}

// FieldName returns the name of a field as people write it.
func FieldName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	if name == "" || name == "-" {
		return lowerFirst(f.Name)
	}
	return name
}

// lowerFirst makes the first word of a Go name lower case: "UserID" is "userID", and "ID" is "id".
func lowerFirst(name string) string {
	upper := 0
	for upper < len(name) && 'A' <= name[upper] && name[upper] <= 'Z' {
		upper++
	}
	if upper > 1 && upper < len(name) {
		upper-- // the last one begins the next word
	}
	return strings.ToLower(name[:upper]) + name[upper:]
}

// HasForeign reports whether the type has parts with their own marshal methods, which may refuse to read what they
// wrote.
func (t *Type) HasForeign() bool { return t.hasForeign(map[*Type]bool{}) }

func (t *Type) hasForeign(seen map[*Type]bool) bool {
	if t == nil || seen[t] {
		return false
	}
	seen[t] = true
	for _, f := range t.fields {
		if f.hasForeign(seen) {
			return true
		}
	}
	return t.kind == kindBinary || t.kind == kindText || t.key.hasForeign(seen) || t.elem.hasForeign(seen)
}

// IsStruct reports whether the type is a struct that is encoded field by field.
func (t *Type) IsStruct() bool { return t.kind == kindStruct }

// WithoutField returns a copy of a struct type that ignores the field with the given Go index. The copy is for text formats
// only, because the binary encoding identifies fields by position.
func (t *Type) WithoutField(index int) *Type {
	without := *t
	without.fields = slices.DeleteFunc(slices.Clone(t.fields), func(f field) bool { return f.index == index })
	return &without
}

// Go returns the type itself.
func (t *Type) Go() reflect.Type { return t.goType }
