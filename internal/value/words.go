package value

import (
	"cmp"
	"encoding"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Words says how many words of a command line make a value. Each field of a struct takes one, in their order. A
// list at the end takes all that are left, and pointers before it, or at the end, may be left out.
func (t *Type) Words() (least, most int) {
	if t.kind != kindStruct {
		if t.takesRest() {
			return 0, unlimited
		}
		return 1, 1
	}
	most = len(t.fields)
	for i := range t.fields {
		if t.fields[i].kind != kindPointer && !(i == len(t.fields)-1 && t.fields[i].takesRest()) {
			least = i + 1
		}
	}
	if most > 0 && t.fields[most-1].takesRest() {
		most = unlimited
	}
	return least, most
}

const unlimited = 1<<31 - 1

// Usage names the words that make a value, as in a manual: "seat who [for]".
func (t *Type) Usage() string {
	least, _ := t.Words()
	var names []string
	for i := range t.fields {
		name := t.fields[i].name
		if t.fields[i].takesRest() && i == len(t.fields)-1 {
			name += "..."
		}
		if i >= least {
			name = "[" + name + "]"
		}
		names = append(names, name)
	}
	if t.kind != kindStruct {
		names = append(names, t.goType.String())
	}
	return strings.Join(names, " ")
}

func (t *Type) takesRest() bool { return t.kind == kindSlice && !t.isText }

// ParseWords reads a value from words into v, which must be addressable and zero. The number of words must be in the
// range that Words returns.
func (t *Type) ParseWords(words [][]byte, v reflect.Value) error {
	size := 0
	for _, word := range words {
		size += len(word) + 1
	}
	left := budgetFor(size)
	if t.kind != kindStruct {
		return t.parseRest(words, v, t.goType.String(), &left)
	}
	for i := range t.fields {
		f := &t.fields[i]
		if i == len(words) {
			break
		}
		mine := words[i : i+1]
		if i == len(t.fields)-1 {
			mine = words[i:]
		}
		if err := f.parseRest(mine, v.Field(f.index), f.name, &left); err != nil {
			return err
		}
	}
	return nil
}

// parseRest reads the words that are left for the last part of a value.
func (t *Type) parseRest(words [][]byte, v reflect.Value, name string, left *budget) error {
	if !t.takesRest() {
		return t.parseWord(words[0], v, name, left)
	}
	if !left.spend(uint64(len(words)), t.elem.size) {
		return errOverBudget(name)
	}
	v.Set(reflect.MakeSlice(t.goType, len(words), len(words)))
	for i, word := range words {
		if err := t.elem.parseWord(word, v.Index(i), name, left); err != nil {
			return err
		}
	}
	return nil
}

// parseWord reads a value from one word. A composite value is written as JSON.
func (t *Type) parseWord(word []byte, v reflect.Value, name string, left *budget) error {
	var err error
	switch {
	case t.kind == kindPointer:
		if !left.spend(1, t.elem.size) {
			return errOverBudget(name)
		}
		v.Set(reflect.New(t.elem.goType))
		return t.elem.parseWord(word, v.Elem(), name, left)
	case t.kind == kindBytes:
		v.SetBytes(append([]byte{}, word...))
	case t.kind == kindString, t.isScalar():
		err = t.parseText(string(word), v)
	default:
		return t.parseJSON(word, v, name, left)
	}
	if err != nil {
		return t.notA(name, string(word), err)
	}
	return nil
}

// isScalar reports whether parseText reads the type.
func (t *Type) isScalar() bool {
	return t.isText || t.kind <= kindString || t.kind == kindTime || t.kind == kindDuration
}

// echoBytes bounds how much of the caller's input an error quotes.
const echoBytes = 64

// notA is the error for a text that is not a value of the type. Without a name, the text stands for all the arguments.
func (t *Type) notA(name, text string, err error) error {
	if len(text) > echoBytes {
		text = text[:echoBytes] + "…"
	}
	name = cmp.Or(name, "the arguments")
	want := t.goType.String()
	switch t.kind {
	case kindBytes:
		want = "base64"
	case kindDuration:
		want = "a duration such as 1m30s"
	case kindTime:
		want = "a time such as 2006-01-02T15:04:05Z"
	case kindBool:
		want = "true or false"
	case kindInt, kindUint:
		want = fmt.Sprintf("an integer (%v)", t.goType)
	case kindFloat32, kindFloat64:
		want = "a number"
	case kindStruct:
		want = "an object with " + t.fieldNames()
	default:
		switch {
		case err != nil:
			return fmt.Errorf("%s = %q: %w", name, text, err)
		case t.isText:
			want = "string"
		case t.kind == kindBinary:
			want = "base64"
		}
	}
	return fmt.Errorf("%s = %q: want %s", name, text, want)
}

func (t *Type) parseText(text string, v reflect.Value) error {
	if t.kind == kindText {
		return t.read(address(v), []byte(text), false)
	}
	if t.isText && t.kind != kindTime {
		unwrap(v)
		return v.Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(text))
	}
	bits := 0
	if t.kind >= kindInt && t.kind <= kindFloat64 {
		bits = t.goType.Bits()
	}
	switch t.kind {
	case kindBool:
		b, err := strconv.ParseBool(text)
		v.SetBool(b)
		return err
	case kindInt:
		n, err := strconv.ParseInt(text, 10, bits)
		v.SetInt(n)
		return err
	case kindUint:
		n, err := strconv.ParseUint(text, 10, bits)
		v.SetUint(n)
		return err
	case kindFloat32, kindFloat64:
		f, err := strconv.ParseFloat(text, bits)
		v.SetFloat(f)
		return err
	case kindDuration:
		d, err := time.ParseDuration(text)
		v.SetInt(int64(d))
		return err
	case kindTime:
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

// ParseFields reads the fields of a struct from words by their names, in any case, into v, which must be addressable
// and zero. For any other type, fields has one entry, under any name. response is the response type of the read; see isCursor.
func (t *Type) ParseFields(fields map[string][]string, response *Type, v reflect.Value) error {
	if t.kind != kindStruct && len(fields) > 1 {
		return fmt.Errorf("got %d values: want one", len(fields))
	}
	size := 0
	for _, words := range fields {
		for _, word := range words {
			size += len(word) + 1
		}
	}
	left := budgetFor(size)
	var taken []*field
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		f, name := t.fieldOf(strings.TrimSuffix(key, base64Suffix)), shown(key)
		if f == nil && t.kind == kindStruct {
			return t.unknownField(name)
		}
		if slices.Contains(taken, f) {
			return errTwice(name)
		}
		taken = append(taken, f)
		part, at := &field{Type: t}, v
		if f != nil {
			part, at = f, v.Field(f.index)
		}
		words := make([][]byte, len(fields[key]))
		for i, text := range fields[key] {
			var err error
			if words[i], err = part.queryWord(key, text, response); err != nil {
				return err
			}
		}
		if len(words) > 1 && !part.takesRest() {
			return fmt.Errorf("%s is specified %d times: want one value", name, len(words))
		}
		if err := part.parseRest(words, at, name, &left); err != nil {
			return err
		}
	}
	return nil
}

// fieldOf returns the field of a struct with a name, in any case, or nil. An exact match takes precedence.
func (t *Type) fieldOf(name string) (found *field) {
	for i := range t.fields {
		f := &t.fields[i]
		if f.name == name {
			return f
		}
		if found == nil && strings.EqualFold(f.name, name) {
			found = f
		}
	}
	return found
}

// shown escapes and shortens a name that a caller has sent, so that it is safe to print.
func shown(name string) string {
	if len(name) > echoBytes {
		name = name[:echoBytes] + "…"
	}
	quoted := strconv.Quote(name)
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
