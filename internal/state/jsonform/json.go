package jsonform

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"regexp"
	"strings"

	"github.com/connectraft/connect/internal/state/value"
)

// ParseJSON decodes JSON into v, which must be addressable and zero. Field names are case-insensitive, and unknown fields are
// rejected. Empty input yields the zero value. Strings in v may alias src, so the caller must not modify src afterwards.
func (t *Type) ParseJSON(src []byte, v reflect.Value) error {
	if len(bytes.TrimSpace(src)) == 0 {
		return nil
	}
	mem := value.BudgetFor(len(src))
	return t.parseJSON(src, v, place{}, &mem)
}

// parseJSON decodes a document in one pass. It returns the first error in the text, except that a
// syntax error takes precedence wherever it is.
func (t *Type) parseJSON(src []byte, v reflect.Value, name place, mem *value.Budget) error {
	p := newParser(src, name, mem)
	defer p.release()

	err := p.value(t, v)
	if err == nil {
		err = p.end()
	}
	if err != nil {
		return cmp.Or(syntaxError(src, name), err)
	}
	return nil
}

// value decodes the next value into v.
func (p *parser) value(t *Type, v reflect.Value) error {
	next := p.PeekKind()
	switch {
	case p.StackDepth() > value.DepthMax:
		return errJSONDepth
	case t.isStandard:
		return p.standard(t, v, false)
	case t.kind == value.KindPointer && next != 'n':
		if !p.mem.Spend(1, t.elem.size) {
			return cmp.Or(p.SkipValue(), errOverBudget(p.path()))
		}
		v.Set(reflect.New(t.elem.goType))
		return p.value(t.elem, v.Elem())
	case next == '[' && (t.kind == value.KindSlice || t.kind == value.KindArray):
		return p.list(t, v)
	case next == '{' && t.kind == value.KindStruct:
		return p.fields(t, v)
	case next == '{' && t.key != nil:
		return p.entries(t, v)
	}

	raw, err := p.ReadValue()
	if err != nil {
		return err
	}
	return p.scalar(t, raw, v)
}

// scalar converts the value that was just read. It rejects an array or an object.
func (p *parser) scalar(t *Type, raw jsontext.Value, v reflect.Value) error {
	switch raw.Kind() {
	case 'n':
		switch t.kind {
		case value.KindPointer, value.KindSlice, value.KindMap, value.KindSorted, value.KindBytes, value.KindTime:
			return nil
		}
	case 't', 'f':
		if t.kind == value.KindBool {
			v.SetBool(raw.Kind() == 't')
			return nil
		}
	case '0':
		isNumber := t.kind >= value.KindInt && t.kind <= value.KindFloat64 && !t.isText
		text := view(raw)
		if isNumber && (t.parseText(text, v) == nil || t.parseText(plainInteger(text), v) == nil) {
			return nil
		}
	case '"':
		return p.string(t, raw, v)
	}
	return t.wrongJSON(raw, p.path())
}

// shortNumber matches the JSON numbers that are cheap to evaluate exactly.
var shortNumber = regexp.MustCompile(`^-?[0-9.]{1,100}([eE][+-]?0*[0-9]{1,2})?$`)

// plainInteger rewrites a number such as 1.0 or 1e3, which JSON Schema counts as an integer. It returns other numbers unchanged.
func plainInteger(number string) string {
	if shortNumber.MatchString(number) {
		if r, ok := new(big.Rat).SetString(number); ok && r.IsInt() {
			return r.RatString()
		}
	}
	return number
}

// wrongJSON shows the value as compact JSON, so that null and 12 differ from "null" and "12".
func (t *Type) wrongJSON(raw []byte, name string) error {
	shown, _ := jsontext.AppendFormat(nil, raw, allowDuplicates, jsontext.EscapeForHTML(true),
		jsontext.EscapeForJS(true)) // the parser has checked the syntax
	return t.mismatch(name, excerpt(string(shown)), nil)
}

func (p *parser) string(t *Type, raw jsontext.Value, v reflect.Value) error {
	text := unquote(raw)
	var err error
	switch {
	case t.kind == value.KindBytes, t.kind == value.KindBinary && !t.isText:
		var b []byte
		if b, err = base64.StdEncoding.AppendDecode([]byte{}, text); err != nil {
			err = errors.New("want base64")
		} else if t.kind == value.KindBytes {
			v.SetBytes(b)
		} else {
			err = t.stored.Unmarshal(b, v, false)
		}
	case t.isText, t.kind == value.KindString, t.kind == value.KindTime, t.kind == value.KindDuration:
		err = t.parseText(view(text), v)
	default:
		return t.wrongJSON(raw, p.path())
	}

	if err != nil {
		return t.parseError(p.path(), string(text), err)
	}
	return nil
}

// list decodes a slice or an array. It only counts the elements that do not fit.
func (p *parser) list(t *Type, v reflect.Value) error {
	isTooLong := func(count int) bool { return uint64(count)*uint64(t.elem.size) > value.UntrustedBytes }
	start, count := p.open(), 0
	for ; p.PeekKind() != ']'; count++ {
		if t.kind == value.KindSlice && !isTooLong(count+1) && p.mem.Spend(1, t.elem.size) {
			extend(v, t.elem.size)
		}
		var err error
		if count < v.Len() {
			err = p.value(t.elem, v.Index(count))
		} else {
			err = p.SkipValue()
		}
		if err != nil {
			return err
		}
	}

	switch _, err := p.ReadToken(); {
	case err != nil:
		return err
	case t.kind == value.KindArray && count != v.Len():
		return t.wrongJSON(p.src[start:p.InputOffset()], p.path())
	case count > v.Len() && isTooLong(count):
		return fmt.Errorf("%s: too many elements (%d): a JSON array is limited to %d MiB of memory",
			cmp.Or(p.path(), "the arguments"), count, value.UntrustedBytes>>20)
	case count > v.Len():
		return errOverBudget(p.path())
	case t.kind == value.KindSlice && count == 0:
		v.Set(reflect.MakeSlice(t.goType, 0, 0))
	}
	return nil
}

// extend appends a zero element of the given size to a slice. It doubles a full slice, so at most
// half of the memory is unused.
func extend(slice reflect.Value, size uintptr) {
	length := slice.Len()
	if length == 0 && size <= smallElementBytes {
		slice.Grow(4)
	} else if length == slice.Cap() {
		slice.Grow(max(length, 1))
	}
	slice.SetLen(length + 1)
}

// smallElementBytes is the size of a string. A list of such elements starts with room for several.
const smallElementBytes = 16

// fields decodes a struct.
func (p *parser) fields(t *Type, v reflect.Value) error {
	seen := make([]bool, len(t.fields))
	return p.members(func(name []byte) error {
		i := t.fieldIndex(view(name))
		if i < 0 {
			return t.unknownField(p.path())
		}
		f := &t.fields[i]
		if seen[i] { // perhaps in another case
			return errDuplicate(strings.TrimSuffix(p.path(), sanitize(view(name))) + f.name)
		}

		seen[i] = true
		if f.tag.quoted {
			return p.quoted(f, f.in(v))
		}
		return p.value(f.Type, f.in(v))
	})
}

// entries decodes a Go map or a Sorted.
func (p *parser) entries(t *Type, v reflect.Value) error {
	if t.kind == value.KindMap {
		v.Set(reflect.MakeMap(t.goType))
	}
	return p.members(func(name []byte) error {
		if !p.mem.Spend(1, t.entrySize()) {
			return errOverBudget(p.path())
		}

		key, elem, put := t.newEntry(v)
		if err := t.key.parseArg(name, key, place{in: p}, p.mem); err != nil {
			return err
		}
		if err := p.value(t.elem, elem); err != nil {
			return err
		}

		count := t.entryCount(v)
		put()
		if t.entryCount(v) == count { // different names may be one key, such as "60s" and "1m"
			return errDuplicate(p.path())
		}
		return nil
	})
}

// entryCount returns the length of a Go map or a Sorted.
func (t *Type) entryCount(v reflect.Value) int {
	if t.kind == value.KindSorted {
		return sorted(v).Len()
	}
	return v.Len()
}

// newEntry is like [value.Sorted.Entry], also for a Go map.
func (t *Type) newEntry(v reflect.Value) (_, _ reflect.Value, put func()) {
	if t.kind == value.KindSorted {
		return sorted(v).Entry()
	}
	key, elem := reflect.New(t.key.goType).Elem(), reflect.New(t.elem.goType).Elem()
	return key, elem, func() { v.SetMapIndex(key, elem) }
}

func errDuplicate(name string) error {
	return fmt.Errorf("%s is specified 2 times: want one value", name)
}
