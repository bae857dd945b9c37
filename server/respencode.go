package server

import (
	"bytes"
	"encoding"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/server/internal/commands"
)

// maxResponseDepth limits the nesting of responses, because pointers may form a cycle.
const maxResponseDepth = 1000

// appendByReflection uses reflection to encode a response whose type has no fast path.
func appendByReflection(dst []byte, v resp.Version, response any) ([]byte, bool) {
	w := responseEncoder{version: v}
	dst = w.append(dst, reflect.ValueOf(response))
	return dst, !w.failed
}

type responseEncoder struct {
	version resp.Version
	depth   int
	failed  bool // set if a value cannot be encoded in RESP
}

func (w *responseEncoder) append(dst []byte, v reflect.Value) []byte {
	if w.depth >= maxResponseDepth || !v.IsValid() {
		w.failed = w.failed || v.IsValid()
		return w.version.AppendNull(dst)
	}
	w.depth++
	defer func() { w.depth-- }()
	if text, ok := w.appendSpecial(dst, v); ok {
		return text
	}
	switch v.Kind() {
	case reflect.Bool:
		return w.version.AppendBool(dst, v.Bool())
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return resp.AppendInt(dst, v.Int())
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return w.version.AppendUint(dst, v.Uint())
	case reflect.Float32:
		return w.version.AppendFloat(dst, jsonform.Shortest(v.Float()))
	case reflect.Float64:
		return w.version.AppendFloat(dst, v.Float())
	case reflect.String:
		return resp.AppendBulk(dst, v.String())
	case reflect.Interface, reflect.Pointer:
		return w.append(dst, v.Elem()) // the Elem of nil is invalid, and becomes null
	case reflect.Slice, reflect.Array:
		return w.appendList(dst, v)
	case reflect.Map:
		return w.appendMap(dst, v)
	case reflect.Struct:
		return w.appendStruct(dst, v)
	}
	w.failed = true
	return dst
}

// appendSpecial encodes the types that have a dedicated encoding, such as time.Time. It reports false for other types.
func (w *responseEncoder) appendSpecial(dst []byte, v reflect.Value) (_ []byte, ok bool) {
	if !v.CanInterface() || v.Kind() == reflect.Pointer && v.IsNil() || v.Kind() == reflect.Interface {
		return dst, false
	}
	switch a := v.Interface().(type) {
	case Simple, Verbatim, Formatted, BigNumber, Double, error, []byte:
		return appendAnswer(dst, w.version, a)
	case *big.Int:
		return w.version.AppendBigNumber(dst, a.String()), true
	case time.Time:
		if a.IsZero() {
			return w.version.AppendNull(dst), true
		}
		return resp.AppendBulk(dst, a.UTC().Format(time.RFC3339Nano)), true
	case time.Duration:
		return resp.AppendBulk(dst, a.String()), true
	case encoding.TextMarshaler:
		text, err := a.MarshalText()
		if err != nil {
			return commands.AppendError(dst, err), true
		}
		return resp.AppendBulk(dst, text), true
	}
	return dst, false
}

func (w *responseEncoder) appendList(dst []byte, v reflect.Value) []byte {
	if v.Kind() == reflect.Slice && v.IsNil() && v.Type().Elem().Kind() == reflect.Uint8 {
		return w.version.AppendNull(dst)
	}
	if v.Type().Elem().Kind() == reflect.Uint8 {
		b := make([]byte, v.Len())
		reflect.Copy(reflect.ValueOf(b), v)
		return resp.AppendBulk(dst, b)
	}
	dst = resp.AppendArray(dst, v.Len())
	for i := range v.Len() {
		dst = w.append(dst, v.Index(i))
	}
	return dst
}

// appendMap sorts a map by its encoded keys, because all replicas must return the same response. A map to struct{} is encoded as
// a set.
func (w *responseEncoder) appendMap(dst []byte, v reflect.Value) []byte {
	type entry struct {
		key   []byte
		value reflect.Value
	}
	entries := make([]entry, 0, v.Len())
	for i := v.MapRange(); i.Next(); {
		entries = append(entries, entry{w.append(nil, i.Key()), i.Value()})
	}
	slices.SortFunc(entries, func(a, b entry) int { return bytes.Compare(a.key, b.key) })
	isSet := isEmpty(v.Type().Elem())
	if isSet {
		dst = w.version.AppendSet(dst, len(entries))
	} else {
		dst = w.version.AppendMap(dst, len(entries))
	}
	for _, e := range entries {
		dst = append(dst, e.key...)
		if !isSet {
			dst = w.append(dst, e.value)
		}
	}
	return dst
}

// appendStruct encodes a struct as a map, with the same field names as in JSON.
func (w *responseEncoder) appendStruct(dst []byte, v reflect.Value) []byte {
	w.failed = w.failed || v.NumField() == 0
	dst = w.version.AppendMap(dst, v.NumField())
	for i := 0; i < v.NumField() && !w.failed; i++ {
		f := v.Type().Field(i)
		w.failed = !f.IsExported()
		if !w.failed {
			dst = w.append(resp.AppendBulk(dst, value.FieldName(f)), v.Field(i))
		}
	}
	return dst
}

func isEmpty(t reflect.Type) bool { return t.Kind() == reflect.Struct && t.NumField() == 0 }

// findUnencodable describes the part of t that cannot be encoded in RESP, or returns "". Interface values can be checked only at
// run time. seen lists the enclosing types, to terminate on recursive types.
func findUnencodable(t reflect.Type, seen []reflect.Type) string {
	for _, special := range []reflect.Type{reflect.TypeFor[error](), reflect.TypeFor[encoding.TextMarshaler]()} {
		if t.Implements(special) {
			return ""
		}
	}
	if t == reflect.TypeFor[time.Time]() || slices.Contains(seen, t) {
		return ""
	}
	seen = append(seen, t)
	switch t.Kind() {
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.Uintptr, reflect.UnsafePointer:
		return t.String()
	case reflect.Map:
		if problem := findUnencodable(t.Key(), seen); problem != "" || isEmpty(t.Elem()) {
			return problem
		}
		return findUnencodable(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return findUnencodable(t.Elem(), seen)
	case reflect.Struct:
		if isEmpty(t) {
			return fmt.Sprintf("%v without fields", t)
		}
		for f := range t.Fields() {
			if !f.IsExported() {
				return fmt.Sprintf("%v with the unexported field %s", t, f.Name)
			}
			if problem := findUnencodable(f.Type, seen); problem != "" {
				return problem
			}
		}
	}
	return ""
}
