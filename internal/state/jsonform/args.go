package jsonform

import (
	"bytes"
	"cmp"
	"encoding"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/state/value"
)

// Arity returns the minimum and maximum number of positional arguments for a value. Each struct field takes one, in order. A
// final slice takes all remaining arguments. Pointer fields are optional if no required field follows them.
func (t *Type) Arity() (minArgs, maxArgs int) {
	if t.kind != value.KindStruct {
		if t.isVariadic() {
			return 0, unlimited
		}
		return 1, 1
	}
	maxArgs = len(t.fields)
	for i := range t.fields {
		if t.fields[i].kind != value.KindPointer && !(i == len(t.fields)-1 && t.fields[i].isVariadic()) {
			minArgs = i + 1
		}
	}
	if maxArgs > 0 && t.fields[maxArgs-1].isVariadic() {
		maxArgs = unlimited
	}
	return minArgs, maxArgs
}

const unlimited = 1<<31 - 1

// Usage returns the argument syntax, such as "seat who [for]".
func (t *Type) Usage() string {
	minArgs, _ := t.Arity()
	var names []string
	for i := range t.fields {
		name := t.fields[i].name
		if t.fields[i].isVariadic() && i == len(t.fields)-1 {
			name += "..."
		}
		if i >= minArgs {
			name = "[" + name + "]"
		}
		names = append(names, name)
	}
	if t.kind != value.KindStruct {
		names = append(names, t.goType.String())
	}
	return strings.Join(names, " ")
}

func (t *Type) isVariadic() bool { return t.kind == value.KindSlice && !t.isText }

// ParseArgs decodes positional arguments into v, which must be addressable and zero. Their number must be within Arity.
func (t *Type) ParseArgs(args [][]byte, v reflect.Value) error {
	size := 0
	for _, arg := range args {
		size += len(arg) + 1
	}
	mem := value.BudgetFor(size)
	if t.kind != value.KindStruct {
		return t.parseRest(args, v, t.goType.String(), &mem)
	}
	for i := range t.fields {
		f := &t.fields[i]
		if i == len(args) {
			break
		}
		fieldArgs := args[i : i+1]
		if i == len(t.fields)-1 {
			fieldArgs = args[i:]
		}
		if err := f.parseRest(fieldArgs, v.Field(f.index), f.name, &mem); err != nil {
			return err
		}
	}
	return nil
}

// parseRest decodes all of args into a slice, or the first one into any other type.
func (t *Type) parseRest(args [][]byte, v reflect.Value, name string, mem *value.Budget) error {
	if !t.isVariadic() {
		return t.parseArg(args[0], v, place{name: name}, mem)
	}
	if !mem.Spend(uint64(len(args)), t.elem.size) {
		return errOverBudget(name)
	}
	v.Set(reflect.MakeSlice(t.goType, len(args), len(args)))
	for i, arg := range args {
		if err := t.elem.parseArg(arg, v.Index(i), place{name: name}, mem); err != nil {
			return err
		}
	}
	return nil
}

// parseArg decodes one argument. Composite values are given as JSON. v does not alias arg.
func (t *Type) parseArg(arg []byte, v reflect.Value, name place, mem *value.Budget) error {
	var err error
	switch {
	case t.kind == value.KindPointer:
		if !mem.Spend(1, t.elem.size) {
			return errOverBudget(name.String())
		}
		v.Set(reflect.New(t.elem.goType))
		return t.elem.parseArg(arg, v.Elem(), name, mem)
	case t.kind == value.KindBytes:
		v.SetBytes(append([]byte{}, arg...))
	case t.kind == value.KindJSON, t.isStandard && t.kind == value.KindFloat64:
		// The latter may be a json.Number, which parseText cannot set.
		return t.parseCustomArg(arg, v, name, mem)
	case t.isScalar():
		err = t.parseText(string(arg), v)
	default:
		return t.parseJSON(bytes.Clone(arg), v, name, mem)
	}
	if err != nil {
		return t.parseError(name.String(), string(arg), err)
	}
	return nil
}

// isScalar reports whether parseText supports the type.
func (t *Type) isScalar() bool {
	return t.isText || t.kind <= value.KindString || t.kind == value.KindTime || t.kind == value.KindDuration
}

// echoBytes bounds how much of the caller's input an error quotes.
const echoBytes = 64

// excerpt truncates the caller's input for an error message.
func excerpt(text string) string {
	if len(text) > echoBytes {
		return text[:echoBytes] + "…"
	}
	return text
}

// parseError returns the error for text that is invalid for the type. An empty name refers to the arguments as a whole.
func (t *Type) parseError(name, text string, err error) error {
	return t.mismatch(name, strconv.Quote(excerpt(text)), err)
}

// mismatch is like parseError, for a value that is already formatted.
func (t *Type) mismatch(name, shown string, err error) error {
	name = cmp.Or(name, "the arguments")
	want := t.goType.String()
	switch t.kind {
	case value.KindBytes:
		want = "base64"
	case value.KindDuration:
		want = "a duration such as 1m30s"
	case value.KindTime:
		want = "a time such as 2006-01-02T15:04:05Z"
	case value.KindBool:
		want = "true or false"
	case value.KindInt, value.KindUint:
		want = fmt.Sprintf("an integer (%v)", t.goType)
	case value.KindFloat32, value.KindFloat64:
		want = "a number"
	case value.KindStruct:
		want = "an object with " + t.fieldNames()
	default:
		switch {
		case err != nil:
			return fmt.Errorf("%s = %s: %w", name, shown, err)
		case t.isText:
			want = "string"
		case t.kind == value.KindBinary:
			want = "base64"
		}
	}
	return fmt.Errorf("%s = %s: want %s", name, shown, want)
}

func (t *Type) parseText(text string, v reflect.Value) error {
	if t.kind == value.KindText {
		return t.stored.Unmarshal([]byte(text), v, true)
	}
	if t.isText && t.kind != value.KindTime {
		value.Unwrap(v)
		return v.Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(text))
	}
	switch t.kind {
	case value.KindBool:
		b, err := strconv.ParseBool(text)
		v.SetBool(b)
		return err
	case value.KindInt:
		n, err := strconv.ParseInt(text, 10, t.goType.Bits())
		v.SetInt(n)
		return err
	case value.KindUint:
		n, err := strconv.ParseUint(text, 10, t.goType.Bits())
		v.SetUint(n)
		return err
	case value.KindFloat32, value.KindFloat64:
		f, err := strconv.ParseFloat(text, t.goType.Bits())
		v.SetFloat(f)
		return err
	case value.KindDuration:
		d, err := time.ParseDuration(text)
		v.SetInt(int64(d))
		return err
	case value.KindTime:
		at, err := parseTime(text)
		*v.Addr().Interface().(*time.Time) = at.UTC()
		return err
	}
	v.SetString(text)
	return nil
}

// parseTime parses RFC 3339, including the lower-case letters and leap seconds that time.Parse rejects.
func parseTime(text string) (time.Time, error) {
	const secondsAt = len("2006-01-02T15:04:")
	text, leap := strings.ToUpper(text), time.Duration(0)
	if len(text) > secondsAt && strings.HasPrefix(text[secondsAt:], "60") {
		text, leap = text[:secondsAt]+"59"+text[secondsAt+2:], time.Second
	}
	at, err := time.Parse(time.RFC3339Nano, text)
	return at.Add(leap), err
}

// ParseFields decodes named, case-insensitive parameters into v, which must be addressable and zero. A non-struct type takes one
// parameter with any name.
func (t *Type) ParseFields(fields map[string][]string, v reflect.Value) error {
	if t.kind == value.KindJSON && len(fields) > 1 {
		return fmt.Errorf("got %d parameters, but the arguments have an UnmarshalJSON method: "+
			`want one parameter with their JSON, such as args={...}, or a POST request`, len(fields))
	}
	if t.kind != value.KindStruct && len(fields) > 1 {
		return fmt.Errorf("got %d values: want one", len(fields))
	}
	size := 0
	for _, args := range fields {
		for _, arg := range args {
			size += len(arg) + 1
		}
	}
	mem := value.BudgetFor(size)
	var seen []*field
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		f, name := t.fieldOf(strings.TrimSuffix(key, base64Suffix)), sanitize(key)
		if f == nil && t.kind == value.KindStruct {
			return t.unknownField(name)
		}
		if slices.Contains(seen, f) {
			return errDuplicate(name)
		}
		seen = append(seen, f)
		part, at := &field{Type: t}, v
		if f != nil {
			part, at = f, f.in(v)
		}
		args := make([][]byte, len(fields[key]))
		for i, text := range fields[key] {
			var err error
			if args[i], err = part.queryArg(key, text); err != nil {
				return err
			}
		}
		if len(args) > 1 && !part.isVariadic() {
			return fmt.Errorf("%s is specified %d times: want one value", name, len(args))
		}
		if err := part.parseRest(args, at, name, &mem); err != nil {
			return err
		}
	}
	return nil
}

// fieldOf looks up a struct field case-insensitively, preferring an exact match. It returns nil if there is none.
func (t *Type) fieldOf(name string) *field {
	if i := t.fieldIndex(name); i >= 0 {
		return &t.fields[i]
	}
	return nil
}

// fieldIndex is like fieldOf, but returns a position in t.fields, or -1.
func (t *Type) fieldIndex(name string) int {
	for i := range t.fields {
		if t.fields[i].name == name {
			return i
		}
	}
	return slices.IndexFunc(t.fields, func(f field) bool { return strings.EqualFold(f.name, name) })
}

// sanitize escapes and truncates an untrusted name for use in an error message.
func sanitize(name string) string {
	quoted := strconv.Quote(excerpt(name))
	return quoted[1 : len(quoted)-1]
}

func (t *Type) unknownField(name string) error {
	return fmt.Errorf("unknown field %s: want %s", name, t.fieldNames())
}

func (t *Type) fieldNames() string {
	names := make([]string, len(t.fields))
	for i := range t.fields {
		names[i] = t.fields[i].name
	}
	return cmp.Or(strings.Join(names, ", "), "no fields")
}
