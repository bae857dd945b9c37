package jsonform

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/state/value"
)

// The values of the struct tag connect that select the JSON form of a field. The stored encoding and RESP ignore them.
const (
	// JSONTag gives a field the name and the form that it has in encoding/json.
	JSONTag = "json"
	// PlainTag ignores json:"-" and all JSON methods, in the field and inside it.
	PlainTag = "plain"
)

// IsFormTag reports whether the value of a connect tag only selects how clients write a field.
func IsFormTag(tag string) bool { return tag == JSONTag || tag == PlainTag || value.IsURLTag(tag) }

// HTTPForm returns a result of Of as HTTP clients see it. It lacks the hidden fields, and has the
// fields of a flattened struct in that struct's place. The result is only for ParseJSON and
// ParseFields, or for AppendJSON, and for Schemas.
func (t *Type) HTTPForm(d Direction) (*Type, error) {
	b := formBuilder{direction: d, known: map[formKey]*Type{}}
	form := b.of(t, modeDefault, t.goType.String())
	return form, errors.Join(b.errs...)
}

// RedisForm returns a copy of the type whose Tree fails if a marshal method does.
func (t *Type) RedisForm() *Type {
	return (&formBuilder{known: map[formKey]*Type{}}).of(t, modeRedis, "")
}

// formMode selects the tags and methods that apply to a value.
type formMode uint8

const (
	modeStored   formMode = iota // a result of Of
	modeRedis                    // none
	modePlain                    // only JSONTag
	modeDefault                  // also json:"-" and a type's own methods
	modeStandard                 // all that encoding/json obeys
)

// within returns the mode of a field in a struct that has mode m.
func (m formMode) within(f reflect.StructField) formMode {
	switch tag := f.Tag.Get("connect"); {
	case m == modeRedis || m == modeStandard:
	case tag == JSONTag:
		return modeStandard
	case tag == PlainTag, value.IsURLTag(tag) && !isHidden(f): // a URL tag declares the field as bytes
		return modePlain
	}
	return m
}

// formKey identifies a copy of a type.
type formKey struct {
	*Type
	mode formMode
}

// formBuilder copies a graph of Types for HTTPForm. A type has one copy for each mode in which it occurs.
type formBuilder struct {
	direction Direction
	known     map[formKey]*Type
	errs      []error
}

func (b *formBuilder) reject(path, reason string) {
	b.errs = append(b.errs, fmt.Errorf("%s: in JSON, %s", path, reason))
}

func (b *formBuilder) of(t *Type, mode formMode, path string) *Type {
	isConverted := mode == modeDefault && b.direction.converts(t)
	if form := b.known[formKey{t, mode}]; form != nil {
		return form
	}
	form := new(*t)
	b.known[formKey{t, mode}] = form
	if isConverted {
		mode = modeStandard
	}
	form.mode, form.isConverted, form.fields = mode, isConverted, nil

	if mode == modeStandard {
		b.standardize(form, path)
	}
	switch {
	case isConverted && b.direction.omitsFields(t):
		b.reject(path, fmt.Sprintf("%v inherits the methods of an embedded field, which would omit "+
			"its other fields; use a named field, or declare the methods", t.goType))
	case isConverted && form.kind == value.KindJSON:
		form.isText = t.jsonIsText()
	case mode == modeDefault && t.kind == value.KindBinary:
		b.checkOpaque(t, path)
	}
	if form.kind < value.KindStruct { // includes the types that their own methods convert
		return form
	}

	if t.elem != nil {
		form.elem = b.of(t.elem, mode, path)
	}
	if t.key != nil {
		form.key = b.key(t.key, mode, path)
	}
	form.fields = b.fields(t, mode, path)
	return form
}

// key returns the form of a map's key. No tag applies inside it, because hiding a part of a key
// could make two keys equal.
func (b *formBuilder) key(t *Type, mode formMode, path string) *Type {
	if mode == modeStandard || mode == modeDefault && b.direction.changesKey(t) {
		return b.of(t, modeStandard, path)
	}
	if mode == modeDefault && t.kind >= value.KindBinary {
		b.checkOpaque(t, path)
	}
	return b.of(t, modeRedis, path)
}

// checkOpaque rejects a key or a binary form that would reveal what a tag or a method conceals.
func (b *formBuilder) checkOpaque(t *Type, path string) {
	if !t.isText && (hasHidden(t.goType) || b.hasChangedPart(t)) {
		b.reject(path, fmt.Sprintf(`a key or binary form of type %v cannot obey the json:"-" or the `+
			`methods inside it; use another type, or tag the field connect:"plain"`, t.goType))
	}
}

// hasChangedPart reports whether a key contains a type whose methods change its form.
func (b *formBuilder) hasChangedPart(key *Type) bool {
	inField := func(f field) bool { return b.hasChangedPart(f.Type) }
	if key.kind == value.KindArray && b.hasChangedPart(key.elem) {
		return true
	}
	return b.direction.changes(key) || slices.ContainsFunc(key.fields, inField)
}

// hasHidden reports whether t contains a field with json:"-", at any depth.
func hasHidden(t reflect.Type) bool {
	isPlain := func(f reflect.StructField) bool { return modeDefault.within(f) == modePlain }
	hides := func(f reflect.StructField) bool { return isHidden(f) && !isPlain(f) }
	return value.ContainsType(t, func(part reflect.Type) bool {
		return part.Kind() == reflect.Struct && slices.ContainsFunc(slices.Collect(part.Fields()), hides)
	}, isPlain)
}

// standardize changes a copy of a type to the kind that describes its form in encoding/json.
func (b *formBuilder) standardize(t *Type, path string) {
	t.isStandard, t.largestItem = true, uintptr(ofComponent(t.goType).LargestItem())

	switch method := b.direction.method(t); {
	case t.kind == value.KindTime:
	case t.goType == reflect.TypeFor[json.Number]():
		t.kind = value.KindFloat64
	case method == b.direction.json:
		t.kind, t.isText = value.KindJSON, false
	case method == b.direction.text:
		t.kind, t.isText = value.KindText, true
	case t.kind == value.KindDuration:
		t.kind = value.KindInt
	case t.kind == value.KindBytes && b.direction.method(t.elem) != nil:
		t.kind = value.KindSlice
	case t.kind == value.KindBinary:
		b.reject(path, fmt.Sprintf("the binary form of %v would be ignored; use a string, or a type with text or JSON methods", t.goType))
	case t.key != nil && !t.key.isStandardKey():
		b.reject(path, fmt.Sprintf("a map cannot have keys of type %v; use a string or an integer", t.key.goType))
	}
}

func (t *Type) isStandardKey() bool {
	isInteger := t.kind == value.KindInt || t.kind == value.KindUint || t.kind == value.KindDuration
	return t.isText || isInteger || t.kind == value.KindString
}

// fields returns the JSON members of a struct. The fields of a flattened struct have its index, so only field.in can locate them.
func (b *formBuilder) fields(t *Type, outer formMode, path string) (fields []field) {
	for _, f := range t.fields {
		declared := t.goType.Field(f.index)
		switch mode, at := outer.within(declared), path+"."+declared.Name; {
		case mode >= modeDefault && isHidden(declared):
		case mode != modeStandard:
			f.Type = b.of(f.Type, mode, at)
			fields = append(fields, f)
		case !isFlattened(declared):
			f.Type, f.name = b.of(f.Type, mode, at), cmp.Or(value.TaggedName(declared), declared.Name)
			fields = append(fields, f)
		case f.kind != value.KindStruct || b.direction.method(f.Type) != nil:
			b.reject(at, "an embedded pointer or type with marshal methods cannot be flattened; use a named field")
		default:
			for _, inner := range b.fields(f.Type, mode, at) {
				inner.index, inner.offset = f.index, f.offset+inner.offset
				fields = append(fields, inner)
			}
		}
	}

	if outer != modeRedis {
		b.rejectCollisions(fields, path)
	}
	return fields
}

// hasStandardName reports whether encoding/json names the field. Methods affect only its value.
func (f field) hasStandardName() bool { return f.isStandard && !f.isConverted }

// rejectCollisions ignores case if encoding/json names either field.
func (b *formBuilder) rejectCollisions(fields []field, path string) {
	for i, f := range fields {
		for _, earlier := range fields[:i] {
			ignoresCase := f.hasStandardName() || earlier.hasStandardName()
			if f.name == earlier.name || ignoresCase && strings.EqualFold(f.name, earlier.name) {
				b.reject(path, fmt.Sprintf("two fields have the JSON name %q; rename or hide one with a json tag", f.name))
			}
		}
	}
}

// isHidden reports whether encoding/json skips a field.
func isHidden(f reflect.StructField) bool { return f.Tag.Get("json") == "-" }

// isFlattened reports whether encoding/json puts the fields of f into the enclosing object.
func isFlattened(f reflect.StructField) bool {
	t := f.Type
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return f.Anonymous && t.Kind() == reflect.Struct && value.TaggedName(f) == ""
}
