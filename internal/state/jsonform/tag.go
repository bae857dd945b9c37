package jsonform

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"unsafe"

	"github.com/connectraft/connect/internal/state/value"
)

// tagOptions holds the options of a field's json tag, as defined by encoding/json. They affect only JSON; the stored encoding and
// RESP always include all fields.
type tagOptions struct {
	quoted, omitEmpty, omitZero bool
	inURL                       string // the field's connect tag; see value.RawTag and JSONTag
}

func tagOptionsOf(f reflect.StructField) tagOptions {
	options := strings.Split(f.Tag.Get("json"), ",")[1:]
	return tagOptions{quoted: slices.Contains(options, "string"), omitEmpty: slices.Contains(options, "omitempty"),
		omitZero: slices.Contains(options, "omitzero"), inURL: f.Tag.Get("connect")}
}

// quotedType returns the type of the value that the option "string" puts inside a JSON string, or nil. The option applies to
// booleans, numbers and strings, and to pointers to them.
func (f *field) quotedType() *Type {
	if !f.tag.quoted {
		return nil
	}
	t := f.Type
	if t.kind == value.KindPointer {
		t = t.elem
	}
	if t.kind > value.KindString || t.isText {
		return nil
	}
	return t
}

// quoted decodes the value of a field with the option "string". Unquoted values are also accepted, because clients of earlier
// releases send them.
func (p *parser) quoted(f *field, v reflect.Value) error {
	if f.isStandard {
		return p.standard(f.Type, v, true)
	}
	t := f.quotedType()
	if t == nil || p.PeekKind() != '"' {
		return p.value(f.Type, v)
	}

	raw, err := p.ReadValue()
	if err != nil {
		return err
	}
	text := unquote(raw)
	isPlainString := t.kind == value.KindString && !bytes.HasPrefix(text, []byte(`"`))
	if isPlainString || checkSyntax(text) != nil {
		text = raw
	}
	return f.parseJSON(text, v, place{in: p}, p.mem)
}

// isOmitted reports whether the field's variable is omitted from JSON.
func (f *field) isOmitted(at unsafe.Pointer) bool {
	if f.tag.omitEmpty && isEmpty(f.variable(at)) {
		return true
	}
	return f.tag.omitZero && isZero(f.variable(at))
}

func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Array, reflect.Map, reflect.Slice:
		return v.Len() == 0
	case reflect.Struct:
		return false
	}
	return v.IsZero()
}

// isZero prefers the IsZero method of the value's type.
func isZero(v reflect.Value) bool {
	pointer := v
	if v.Kind() != reflect.Pointer {
		pointer = v.Addr()
	}
	if z, ok := pointer.Interface().(interface{ IsZero() bool }); ok && !pointer.IsNil() {
		return z.IsZero()
	}
	return v.IsZero()
}
