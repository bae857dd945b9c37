package jsonform

import (
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"math"
	"reflect"
	"strconv"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/connectraft/connect/internal/state/value"
)

const null = "null"

// AppendJSON appends v, which must be addressable, as one line of JSON. For a result of HTTPForm,
// it may panic with a [MarshalError].
func (t *Type) AppendJSON(dst []byte, v reflect.Value) []byte { return t.appendJSON(dst, address(v)) }

func (t *Type) appendJSON(dst []byte, at unsafe.Pointer) []byte {
	if t.isStandard && !t.mayContainTime() {
		return t.appendStandard(dst, at, t.goType.String())
	}

	switch t.kind {
	case value.KindBool:
		return strconv.AppendBool(dst, *(*bool)(at))
	case value.KindInt:
		return strconv.AppendInt(dst, t.stored.Int(at), 10)
	case value.KindUint:
		return strconv.AppendUint(dst, t.stored.Uint(at), 10)
	case value.KindFloat32:
		return appendFloat(dst, Shortest(float64(*(*float32)(at))))
	case value.KindFloat64:
		return appendFloat(dst, *(*float64)(at))
	case value.KindString:
		return AppendString(dst, *(*string)(at))
	case value.KindTime:
		if when := (*time.Time)(at); !when.IsZero() || t.isStandard {
			return append(when.UTC().AppendFormat(append(dst, '"'), time.RFC3339Nano), '"')
		}
	case value.KindBytes, value.KindDuration, value.KindBinary, value.KindText:
		switch leaf := t.Tree(t.variable(at)).(type) {
		case string:
			return AppendString(dst, leaf)
		case []byte:
			return append(base64.StdEncoding.AppendEncode(append(dst, '"'), leaf), '"')
		}
	case value.KindStruct:
		return t.appendFields(dst, at)
	case value.KindArray:
		return t.appendList(dst, at, t.goType.Len())
	case value.KindSlice:
		if header := *(*[]struct{})(at); header != nil {
			return t.appendList(dst, unsafe.Pointer(unsafe.SliceData(header)), len(header))
		}
	case value.KindMap, value.KindSorted:
		if v := t.variable(at); t.kind == value.KindSorted || !v.IsNil() {
			return t.appendEntries(dst, v)
		}
	case value.KindPointer:
		if target := *(*unsafe.Pointer)(at); target != nil {
			return t.elem.appendJSON(dst, target)
		}
	}
	return append(dst, null...)
}

func appendFloat(dst []byte, f float64) []byte {
	if math.IsInf(f, 0) || math.IsNaN(f) { // JSON has no such numbers
		return AppendString(dst, strconv.FormatFloat(f, 'g', -1, 64))
	}
	return jsontext.AppendFloat(dst, f, 64)
}

func (t *Type) appendList(dst []byte, first unsafe.Pointer, count int) []byte {
	dst = append(dst, '[')
	for i := range count {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = t.elem.appendJSON(dst, unsafe.Add(first, uintptr(i)*t.elem.size))
	}
	return append(dst, ']')
}

func (t *Type) appendEntries(dst []byte, v reflect.Value) []byte {
	dst = append(dst, '{')
	t.eachEntry(v, func(name string, elem reflect.Value) {
		dst = t.elem.AppendJSON(appendName(dst, name), elem)
	})
	return append(dst, '}')
}

func (t *Type) appendFields(dst []byte, at unsafe.Pointer) []byte {
	dst = append(dst, '{')
	for i := range t.fields {
		f := &t.fields[i]
		variable := unsafe.Add(at, f.offset)
		if f.isOmitted(variable) {
			continue
		}

		dst = appendName(dst, f.name)
		start := len(dst)
		if f.isStandard && !t.isStandard {
			dst = f.appendStandard(dst, variable, f.name)
		} else {
			dst = f.appendJSON(dst, variable)
		}
		if f.quotedType() != nil && string(dst[start:]) != null {
			dst = AppendString(dst[:start], string(dst[start:]))
		}
	}
	return append(dst, '}')
}

// appendName starts a member of the object at the end of dst.
func appendName(dst []byte, name string) []byte {
	if dst[len(dst)-1] != '{' {
		dst = append(dst, ',')
	}
	return append(AppendString(dst, name), ':')
}

// The classes of the bytes in a string. Other bytes are copied.
const (
	needsQuoting = 1 << iota // may be escaped or replaced in any JSON
	needsHTML                // may start a character that only encoding/json escapes
)

var byteClasses = func() (classes [256]uint8) {
	for c := range classes {
		switch {
		case c == '<', c == '>', c == '&', c == int("\u2028"[0]):
			classes[c] = needsHTML
		case c < ' ', c == '"', c == '\\', c >= utf8.RuneSelf:
			classes[c] = needsQuoting
		}
	}
	return classes
}()

// AppendString appends the JSON string that json.Marshal returns. It is faster for most strings.
func AppendString(dst []byte, s string) []byte {
	var classes uint8
	for i := range len(s) {
		classes |= byteClasses[s[i]]
	}

	switch classes {
	case 0:
		return append(append(append(dst, '"'), s...), '"')
	case needsQuoting:
		dst, _ = jsontext.AppendQuote(dst, s) // the error only reports that it replaced invalid UTF-8
		return dst
	}
	quoted, _ := json.Marshal(s) // cannot fail
	return append(dst, quoted...)
}
