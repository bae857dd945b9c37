// The tag keeps this file out of go test ./..., which would otherwise compile package statemachine
// and its dependencies again. scripts/prove.sh sets it.
//go:build jsonreference

package jsonform

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/connectraft/connect/internal/state/value"
)

// This file is the reference for the JSON forms. It converts through a tree of interface values,
// which is simple and slow. Change it only if a form in the comment of package httpapi changes.

// ReferenceParseJSON is the reference for ParseJSON.
func (t *Type) ReferenceParseJSON(src []byte, v reflect.Value) error {
	if len(bytes.TrimSpace(src)) == 0 {
		return nil
	}
	return t.parseByTree(src, v, "", new(value.BudgetFor(len(src))))
}

// ReferenceAppendJSON is the reference for AppendJSON.
func (t *Type) ReferenceAppendJSON(dst []byte, v reflect.Value) []byte {
	return appendTree(dst, t.jsonTree(v))
}

// jsonMember is a member of an object in a tree.
type jsonMember struct {
	Name                string
	Value               any
	isOmitted, isQuoted bool   // options from the field's tag
	source              []byte // the text of Value, in a result of readJSON
}

func (t *Type) parseByTree(src []byte, v reflect.Value, name string, mem *value.Budget) error {
	tree, err := decodeJSON(src)
	if _, isSyntax := errors.AsType[*json.SyntaxError](err); isSyntax || err == io.ErrUnexpectedEOF {
		err = json.Unmarshal(src, new(json.RawMessage)) // names the character at the reported position
	}
	if err != nil {
		return fmt.Errorf("%sinvalid JSON%s: %w", prefix(name), syntaxPosition(src), err)
	}
	return t.fromJSON(tree, src, v, name, mem)
}

// syntaxPosition returns " at line L, column C" for the first syntax error in src, or "". The
// offsets in the errors of a json.Decoder do not count the tokens that it has already returned.
func syntaxPosition(src []byte) string {
	syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(src, new(json.RawMessage)))
	if !ok {
		return ""
	}
	before := src[:max(0, syntax.Offset-1)]
	column := 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	return fmt.Sprintf(" at line %d, column %d", 1+bytes.Count(before, []byte("\n")), column)
}

// decodeJSON parses a document that contains exactly one value; see readJSON.
func decodeJSON(src []byte) (any, error) {
	decoder := json.NewDecoder(bytes.NewReader(src))
	decoder.UseNumber()
	tree, err := readJSON(decoder, src, 0)
	if err == nil {
		if _, extra := decoder.Token(); !errors.Is(extra, io.EOF) {
			err = errors.New("unexpected data after the value")
		}
	}
	if !utf8.Valid(src) || err == nil && hasLoneSurrogate(src) { // encoding/json would replace invalid characters
		err = errors.New("want UTF-8")
	}
	return tree, err
}

// hasLoneSurrogate reports whether valid JSON contains an unpaired UTF-16 surrogate. JavaScript writes one for a string
// that was truncated inside a character.
func hasLoneSurrogate(src []byte) bool {
	for i := bytes.IndexByte(src, '\\'); i >= 0; i = bytes.IndexByte(src, '\\') {
		src = src[i:]
		first := unitOf(src)
		if !utf16.IsSurrogate(first) {
			src = src[2:]
			continue
		}
		if utf16.DecodeRune(first, unitOf(src[6:])) == utf8.RuneError {
			return true
		}
		src = src[12:]
	}
	return false
}

// unitOf returns the UTF-16 code unit of the \u escape at the start of src, or 0.
func unitOf(src []byte) rune {
	if !bytes.HasPrefix(src, []byte(`\u`)) {
		return 0
	}
	n, _ := strconv.ParseUint(string(src[2:6]), 16, 16)
	return rune(n)
}

// readJSON parses a value into nil, bool, json.Number, string, []any or []jsonMember. Objects are not parsed into maps, which would
// hide duplicate names. src is the input of d.
func readJSON(d *json.Decoder, src []byte, depth int) (any, error) {
	token, err := d.Token()
	switch {
	case errors.Is(err, io.EOF):
		return nil, io.ErrUnexpectedEOF
	case err != nil:
		return nil, err
	case depth > value.DepthMax:
		return nil, fmt.Errorf("nested deeper than %d", value.DepthMax)
	case token == json.Delim('['):
		list := []any{}
		for d.More() {
			item, err := readJSON(d, src, depth+1)
			if err != nil {
				return nil, err
			}
			list = append(list, item)
		}
		_, err = readJSON(d, src, depth) // the closing bracket
		return list, err
	case token == json.Delim('{'):
		object := []jsonMember{}
		for d.More() {
			name, err := readJSON(d, src, depth+1)
			if err != nil {
				return nil, err
			}
			start := d.InputOffset()
			item, err := readJSON(d, src, depth+1)
			if err != nil {
				return nil, err
			}
			source := bytes.TrimLeft(src[start:d.InputOffset()], ": \t\r\n")
			object = append(object, jsonMember{Name: name.(string), Value: item, source: source}) // the decoder accepts only string keys
		}
		_, err = readJSON(d, src, depth)
		return object, err
	}
	return token, nil
}

func prefix(name string) string {
	if name == "" {
		return ""
	}
	return name + ": "
}

// fromJSON converts a result of readJSON into v. name is the value's path, for error messages.
// source is its text.
func (t *Type) fromJSON(tree any, source []byte, v reflect.Value, name string, mem *value.Budget) error {
	if t.isStandard {
		return t.fromStandard(tree, source, v, name, mem)
	}
	if t.kind == value.KindPointer {
		if tree == nil {
			return nil
		}
		if !mem.Spend(1, t.elem.size) {
			return errOverBudget(name)
		}
		v.Set(reflect.New(t.elem.goType))
		return t.elem.fromJSON(tree, source, v.Elem(), name, mem)
	}
	switch j := tree.(type) {
	case nil:
		if t.kind == value.KindSlice || t.kind == value.KindMap || t.kind == value.KindBytes || t.kind == value.KindTime ||
			t.kind == value.KindSorted {
			return nil
		}
	case bool:
		if t.kind == value.KindBool {
			v.SetBool(j)
			return nil
		}
	case json.Number:
		isNumber := t.kind >= value.KindInt && t.kind <= value.KindFloat64 && !t.isText
		if isNumber {
			err := t.parseText(j.String(), v)
			if err != nil {
				err = t.parseText(plainInteger(j.String()), v)
			}
			if err == nil {
				return nil
			}
		}
	case string:
		return t.fromString(j, v, name)
	case []any:
		return t.fromList(j, source, v, name, mem)
	case []jsonMember:
		return t.fromObject(j, v, name, mem)
	}
	return t.wrongTree(tree, name)
}

// wrongTree shows the value as JSON, so that null and 12 differ from "null" and "12".
func (t *Type) wrongTree(tree any, name string) error {
	return t.mismatch(name, excerpt(string(appendTree(nil, tree))), nil)
}

func (t *Type) fromString(text string, v reflect.Value, name string) error {
	var err error
	switch {
	case t.kind == value.KindBytes, t.kind == value.KindBinary && !t.isText:
		var b []byte
		if b, err = base64.StdEncoding.DecodeString(text); err != nil {
			return t.parseError(name, text, errors.New("want base64"))
		}
		if t.kind == value.KindBytes {
			v.SetBytes(b)
			return nil
		}
		err = t.stored.Unmarshal(b, v, false)
	case t.isText, t.kind == value.KindString, t.kind == value.KindTime, t.kind == value.KindDuration:
		err = t.parseText(text, v)
	default:
		return t.wrongTree(text, name)
	}
	if err != nil {
		return t.parseError(name, text, err)
	}
	return nil
}

func (t *Type) fromList(list []any, source []byte, v reflect.Value, name string, mem *value.Budget) error {
	switch {
	case t.kind == value.KindSlice && uint64(len(list))*uint64(t.elem.size) > value.UntrustedBytes:
		return fmt.Errorf("%s: too many elements (%d): a JSON array is limited to %d MiB of memory", cmp.Or(name, "the arguments"), len(list),
			value.UntrustedBytes>>20)
	case t.kind == value.KindSlice && !mem.Spend(uint64(len(list)), t.elem.size):
		return errOverBudget(name)
	case t.kind == value.KindSlice:
		v.Set(reflect.MakeSlice(t.goType, len(list), len(list)))
	case t.kind != value.KindArray || len(list) != v.Len():
		return t.wrongTree(list, name)
	}
	name = shortPath(name)
	var sources []json.RawMessage
	_ = json.Unmarshal(source, &sources) // readJSON has checked the syntax
	for i, item := range list {
		if err := t.elem.fromJSON(item, sources[i], v.Index(i), fmt.Sprintf("%s[%d]", name, i), mem); err != nil {
			return err
		}
	}
	return nil
}

// fromObject processes the members in name order, so that the reported error is deterministic.
func (t *Type) fromObject(object []jsonMember, v reflect.Value, name string, mem *value.Budget) error {
	switch t.kind {
	case value.KindMap:
		v.Set(reflect.MakeMap(t.goType))
	case value.KindStruct, value.KindSorted:
	default:
		return t.wrongTree(object, name)
	}
	if name != "" {
		name = shortPath(name) + "."
	}
	slices.SortFunc(object, func(a, b jsonMember) int { return strings.Compare(a.Name, b.Name) })
	var seen []*field
	for i, m := range object {
		path := name + sanitize(m.Name)
		f := t.fieldOf(m.Name)
		var err error
		switch {
		case i > 0 && object[i-1].Name == m.Name, slices.Contains(seen, f):
			err = errDuplicate(path)
		case t.kind != value.KindStruct:
			err = t.putEntry(m, v, path, mem)
		case f == nil:
			err = t.unknownField(path)
		default:
			seen = append(seen, f)
			err = f.fromMember(m, f.in(v), path, mem)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *Type) putEntry(m jsonMember, v reflect.Value, name string, mem *value.Budget) error {
	if !mem.Spend(1, t.entrySize()) {
		return errOverBudget(name)
	}
	var k, elem reflect.Value
	put := func() { v.SetMapIndex(k, elem) }
	if t.kind == value.KindSorted {
		k, elem, put = sorted(v).Entry()
	} else {
		k, elem = reflect.New(t.key.goType).Elem(), reflect.New(t.elem.goType).Elem()
	}
	if err := t.key.parseArg([]byte(m.Name), k, place{name: name}, mem); err != nil {
		return err
	}
	if err := t.elem.fromJSON(m.Value, m.source, elem, name, mem); err != nil {
		return err
	}
	count := t.entryCount(v)
	put()
	if t.entryCount(v) == count { // release 0.13 dropped one of the entries
		return errDuplicate(name)
	}
	return nil
}

// fromMember converts the value of an object's member into the field's variable.
func (f *field) fromMember(m jsonMember, v reflect.Value, name string, mem *value.Budget) error {
	switch {
	case !f.isStandard:
		return f.fromJSON(f.unquote(m.Value), m.source, v, name, mem)
	case f.tag.quoted: // encoding/json applies the option only to a field of a struct
		holder := reflect.StructOf([]reflect.StructField{{Name: "Value", Type: f.goType, Tag: `json:",string"`}})
		return f.fromStandard(m.Value, fmt.Appendf(nil, `{"Value":%s}`, m.source), reflect.NewAt(holder, address(v)).Elem(), name, mem)
	}
	return f.fromStandard(m.Value, m.source, v, name, mem)
}

// fromStandard decodes source into v. tree is the result of readJSON for the value.
func (t *Type) fromStandard(tree any, source []byte, v reflect.Value, name string, mem *value.Budget) error {
	// An UnmarshalJSON method can put any item anywhere in the value, so each is charged as the type's largest.
	if !mem.Spend(1+countItems(tree), t.largestItem) {
		return errOverBudget(name)
	}
	if tree != nil && t.kind == value.KindJSON && value.WrapsMarshalerPointer(v.Type()) {
		value.Unwrap(v)
	}
	if err := json.Unmarshal(source, v.Addr().Interface()); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// countItems returns the number of list items and object members in a result of readJSON, at any depth.
func countItems(tree any) (count uint64) {
	switch tree := tree.(type) {
	case []any:
		for _, item := range tree {
			count += 1 + countItems(item)
		}
	case []jsonMember:
		for _, m := range tree {
			count += 1 + countItems(m.Value)
		}
	}
	return count
}

// unquote reverses the "string" option on a result of readJSON. Unquoted values are also accepted, because clients of earlier
// releases send them.
func (f *field) unquote(tree any) any {
	text, isString := tree.(string)
	t := f.quotedType()
	if !isString || t == nil {
		return tree
	}
	if t.kind == value.KindString && !strings.HasPrefix(text, `"`) {
		return tree
	}
	if inner, err := decodeJSON([]byte(text)); err == nil {
		return inner
	}
	return tree
}

func (t *Type) jsonTree(v reflect.Value) any {
	if t.isStandard && !t.mayContainTime() {
		return t.standardTree(v, t.goType.String())
	}
	if t.isText && t.kind != value.KindTime {
		text, err := v.Addr().Interface().(encoding.TextMarshaler).MarshalText()
		if err != nil {
			return t.failedTree(v, err)
		}
		return string(text)
	}
	switch t.kind {
	case value.KindBool:
		return v.Bool()
	case value.KindInt:
		return v.Int()
	case value.KindUint:
		return v.Uint()
	case value.KindFloat32:
		return Shortest(v.Float())
	case value.KindFloat64:
		return v.Float()
	case value.KindString:
		return v.String()
	case value.KindDuration:
		return time.Duration(v.Int()).String()
	case value.KindTime:
		at := v.Addr().Interface().(*time.Time)
		if at.IsZero() && !t.isStandard {
			return nil
		}
		return at.UTC().Format(time.RFC3339Nano)
	case value.KindBinary:
		b, err := v.Addr().Interface().(encoding.BinaryMarshaler).MarshalBinary()
		if err != nil {
			return t.failedTree(v, err)
		}
		return b
	}
	return t.jsonOfComposite(v)
}

func (t *Type) jsonOfComposite(v reflect.Value) any {
	switch t.kind {
	case value.KindStruct:
		members := make([]jsonMember, len(t.fields))
		for i := range t.fields {
			members[i] = t.fields[i].member(t.fields[i].in(v), t.isStandard)
		}
		return members
	case value.KindArray:
		return t.jsonOfList(v)
	case value.KindSorted:
		return t.jsonOfSorted(v)
	}
	if v.IsNil() {
		return nil
	}
	switch t.kind {
	case value.KindPointer:
		return t.elem.jsonTree(v.Elem())
	case value.KindBytes:
		return v.Bytes()
	case value.KindMap:
		return t.jsonOfMap(v)
	}
	return t.jsonOfList(v)
}

// member converts the field's variable. inStandard is set inside a tagged value that standardTree converts in parts.
func (f *field) member(v reflect.Value, inStandard bool) jsonMember {
	m := jsonMember{Name: f.name, isOmitted: f.isOmitted(address(v)), isQuoted: f.quotedType() != nil}
	switch {
	case f.isStandard && m.isOmitted: // a marshaler may reject a value that encoding/json omits
	case f.isStandard && !inStandard:
		m.Value = f.standardTree(v, f.name)
	default:
		m.Value = f.jsonTree(v)
	}
	return m
}

func (t *Type) jsonOfList(v reflect.Value) any {
	list := make([]any, v.Len())
	for i := range list {
		list[i] = t.elem.jsonTree(v.Index(i))
	}
	return list
}

// jsonOfMap sorts the entries by encoded key, for deterministic output. Inside a field with JSONTag it sorts them by name,
// like encoding/json: the kind of such a key describes its JSON, so it cannot be encoded.
func (t *Type) jsonOfMap(v reflect.Value) any {
	type encodedMember struct {
		key []byte
		jsonMember
	}
	sorted, keys := make([]encodedMember, 0, v.Len()), []byte{}
	key, elem := reflect.New(t.key.goType).Elem(), reflect.New(t.elem.goType).Elem()
	for iter := v.MapRange(); iter.Next(); {
		key.SetIterKey(iter)
		elem.SetIterValue(iter)
		start := len(keys)
		if !t.key.isStandard {
			keys = t.key.stored.AppendSortKey(keys, key)
		}
		sorted = append(sorted, encodedMember{keys[start:], jsonMember{Name: t.key.jsonKey(key), Value: t.elem.jsonTree(elem)}})
	}
	slices.SortFunc(sorted, func(a, b encodedMember) int { return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(a.Name, b.Name)) })
	members := make([]jsonMember, len(sorted))
	for i := range sorted {
		members[i] = sorted[i].jsonMember
	}
	return t.mapOrSet(members)
}

// mapOrSet returns a Set if the elements are empty structs, and otherwise entries.
func (t *Type) mapOrSet(entries []jsonMember) any {
	if t.mode != modeStored {
		t.checkKeys(entries)
	}
	if t.elem.kind != value.KindStruct || len(t.elem.fields) > 0 {
		return entries
	}
	keys := make(Set, len(entries))
	for i := range entries {
		keys[i] = entries[i].Name
	}
	return keys
}

// checkKeys panics if two keys of a map have become equal, because JSON replaces invalid UTF-8.
// A client would keep only one of the entries.
func (t *Type) checkKeys(entries []jsonMember) {
	seen := map[string]bool{}
	for _, m := range entries {
		if !hasReplacement(m.Name) {
			continue
		}
		name := m.Name
		if t.mode != modeRedis { // RESP keeps the bytes, except in a key that is JSON itself
			name = string([]rune(name))
		}
		if seen[name] {
			panic(MarshalError{fmt.Errorf("two keys of a %v are %.64q in JSON: want UTF-8", t.goType, name)})
		}
		seen[name] = true
	}
}

func (t *Type) jsonOfSorted(v reflect.Value) any {
	s := sorted(v)
	members := make([]jsonMember, 0, s.Len())
	s.Each(func(key, elem reflect.Value) {
		members = append(members, jsonMember{Name: t.key.jsonKey(key), Value: t.elem.jsonTree(elem)})
	})
	return t.mapOrSet(members)
}

// standardTree returns the JSON of v, or nil for null. name identifies v in an error.
//
// encoding/json rejects a time whose year is outside 0 to 9999, but a client can store one: 9999-12-31T23:59:59-05:00 is in the year
// 10000 in UTC. So after an error, jsonTree formats the times in v itself, and calls standardTree for each of the other scalar parts.
func (t *Type) standardTree(v reflect.Value, name string) any {
	encoded, err := json.Marshal(v.Addr().Interface())
	switch {
	case err != nil && t.mayContainTime():
		return t.jsonTree(v)
	case err != nil:
		panic(MarshalError{fmt.Errorf("%s: %w", name, err)})
	case string(encoded) == "null":
		return nil
	case t.kind >= value.KindStruct && hasReplacement(string(encoded)):
		t.jsonTree(v) // panics if two keys have become equal
	}
	return json.RawMessage(encoded)
}

// jsonKey returns the name of the map entry whose key is v.
func (t *Type) jsonKey(v reflect.Value) string {
	if !t.isStandard {
		return leafText(t.jsonTree(v))
	}

	// encoding/json has other rules for keys than for values, so let it convert a map with this key.
	entry := reflect.MakeMap(reflect.MapOf(t.goType, reflect.TypeOf(0)))
	entry.SetMapIndex(v, reflect.ValueOf(0))
	encoded, err := json.Marshal(entry.Interface())
	if err != nil {
		panic(MarshalError{err})
	}
	object, _ := decodeJSON(encoded) // valid, because encoding/json wrote it
	return object.([]jsonMember)[0].Name
}

// leafText formats a map key. Strings and bytes are used as they are, and other values become JSON.
func leafText(leaf any) string {
	switch l := leaf.(type) {
	case string:
		return l
	case []byte:
		return string(l)
	}
	return string(appendTree(nil, leaf))
}

// appendTree appends a tree as JSON. Bytes are base64-encoded, as in encoding/json.
func appendTree(dst []byte, tree any) []byte {
	switch v := tree.(type) {
	case nil:
		return append(dst, "null"...)
	case bool:
		return strconv.AppendBool(dst, v)
	case int64:
		return strconv.AppendInt(dst, v, 10)
	case uint64:
		return strconv.AppendUint(dst, v, 10)
	case float64:
		if math.IsInf(v, 0) || math.IsNaN(v) { // JSON has no such numbers
			return appendString(dst, strconv.FormatFloat(v, 'g', -1, 64))
		}
		number, _ := json.Marshal(v) // cannot fail
		return append(dst, number...)
	case json.Number: // produced by readJSON
		return append(dst, v...)
	case json.RawMessage:
		return append(dst, v...)
	case []byte:
		return appendString(dst, base64.StdEncoding.EncodeToString(v))
	case string:
		return appendString(dst, v)
	case []any:
		dst = append(dst, '[')
		for i, item := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendTree(dst, item)
		}
		return append(dst, ']')
	case []jsonMember:
		return appendObject(dst, v)
	case Set:
		members := make([]jsonMember, len(v))
		for i, name := range v {
			members[i] = jsonMember{Name: name, Value: []jsonMember{}}
		}
		return appendTree(dst, members)
	}
	return append(dst, "null"...) // jsonTree returns nothing else
}

func appendObject(dst []byte, members []jsonMember) []byte {
	dst = append(dst, '{')
	start := len(dst)
	for _, m := range members {
		if m.isOmitted {
			continue
		}
		if len(dst) > start {
			dst = append(dst, ',')
		}
		dst = append(appendString(dst, m.Name), ':')
		if m.isQuoted && m.Value != nil {
			dst = appendString(dst, string(appendTree(nil, m.Value)))
		} else {
			dst = appendTree(dst, m.Value)
		}
	}
	return append(dst, '}')
}

func appendString(dst []byte, s string) []byte {
	quoted, _ := json.Marshal(s) // cannot fail
	return append(dst, quoted...)
}
