package jsonform

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"unsafe"

	"github.com/connectraft/connect/internal/state/value"
)

// This file calls encoding/json, for fields with JSONTag and for types with their own JSON methods.

// MarshalError is the panic of [Type.AppendJSON] and [Type.Tree] if a value cannot be written for a client.
type MarshalError struct{ error }

// appendStandard appends the result of encoding/json. name identifies the value in an error.
//
// encoding/json rejects a time whose year is outside 0 to 9999, but a client can store one: 9999-12-31T23:59:59-05:00 is in the year
// 10000 in UTC. So after an error, appendJSON formats the times itself, and calls appendStandard for each of the other scalar parts.
func (t *Type) appendStandard(dst []byte, at unsafe.Pointer, name string) []byte {
	encoded, err := json.Marshal(reflect.NewAt(t.goType, at).Interface())
	switch {
	case err != nil && t.mayContainTime():
		return t.appendJSON(dst, at)
	case err != nil:
		panic(MarshalError{fmt.Errorf("%s: %w", name, err)})
	case t.kind >= value.KindStruct && hasReplacement(view(encoded)):
		t.appendJSON(nil, at) // panics if two keys have become equal
	}
	return append(dst, encoded...)
}

// mayContainTime reports whether t is time.Time, or a composite type that is not converted by its own methods.
func (t *Type) mayContainTime() bool { return t.kind == value.KindTime || t.kind >= value.KindStruct }

// standard decodes the next value with encoding/json. isQuoted applies the option "string".
func (p *parser) standard(t *Type, v reflect.Value, isQuoted bool) error {
	raw, items, err := p.skip()
	if err != nil {
		return err
	}
	// An UnmarshalJSON method can put any item anywhere in the value, so each is charged as the type's largest.
	if !p.mem.Spend(1+items, t.largestItem) {
		return errOverBudget(p.path())
	}

	if isQuoted { // encoding/json applies the option only to a field of a struct
		holder := reflect.StructOf([]reflect.StructField{{Name: "Value", Type: t.goType, Tag: `json:",string"`}})
		raw, v = fmt.Appendf(nil, `{"Value":%s}`, []byte(raw)), reflect.NewAt(holder, address(v)).Elem()
	} else if raw.Kind() != 'n' && t.kind == value.KindJSON && value.WrapsMarshalerPointer(t.goType) {
		value.Unwrap(v)
	}
	if err := json.Unmarshal(raw, v.Addr().Interface()); err != nil {
		return fmt.Errorf("%s: %w", p.path(), err)
	}
	return nil
}

// parseCustomArg decodes a query parameter with encoding/json. It holds JSON, but a string needs no quotes.
func (t *Type) parseCustomArg(arg []byte, v reflect.Value, name place, mem *value.Budget) error {
	if t.isText { // even "null" is a text
		arg = AppendString(nil, string(arg))
	}
	err := t.parseJSON(arg, v, name, mem)
	if err == nil || bytes.IndexAny(arg, `{["`) == 0 {
		return err
	}

	v.SetZero()
	stringErr := t.parseJSON(AppendString(nil, string(arg)), v, name, mem)
	if stringErr != nil && json.Valid(arg) {
		return err
	}
	return stringErr
}
