package smtest

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// fields is a state for people: the text of each of its values by path, such as Seats["1A"].Who. It includes unexported fields,
// which may differ between correct copies. So snapshots decide whether states differ, and fields only say where.
type fields map[string]string

// Bounds of the fields of a state.
const (
	fieldsMax = 100_000
	pathBytes = 500
)

func fieldsOf(state any) fields { return walkFields(state, false) }

// fieldsWithZones also shows the zones of times, because a snapshot does not preserve time.Local.
func fieldsWithZones(state any) fields { return walkFields(state, true) }

func walkFields(state any, hasZones bool) fields {
	w := fieldWalk{found: fields{}, seen: map[seenPointer]string{}, hasZones: hasZones}
	if _, isStore := state.(statemachine.Store); !isStore { // a database has goroutines and mapped memory
		w.add("state", reflect.ValueOf(state))
	}
	return w.found
}

// difference describes the first paths at which two states differ, or returns "".
func (f fields) difference(other fields) string {
	both := maps.Clone(f)
	maps.Copy(both, other)
	var parts []string
	for _, path := range slices.Sorted(maps.Keys(both)) {
		if f[path] != other[path] && len(parts) < 3 {
			a, b := cmp.Or(f[path], "missing"), cmp.Or(other[path], "missing")
			parts = append(parts, fmt.Sprintf("%s is %s vs. %s", path, excerpt(a, b, 100), excerpt(b, a, 100)))
		}
	}
	return strings.Join(parts, "; ")
}

type fieldWalk struct {
	found    fields
	seen     map[seenPointer]string // the path at which a pointer was followed
	hasZones bool
}

type seenPointer struct {
	of reflect.Type
	at uintptr
}

// opaquePackages have the types that hold no state of a service, and that other goroutines may be using.
var opaquePackages = []string{"sync", "sync/atomic", "context", "log", "log/slog", "net", "net/http", "os", "testing", "reflect"}

func (w fieldWalk) add(path string, v reflect.Value) {
	if !v.IsValid() || len(w.found) >= fieldsMax || len(path) > pathBytes || slices.Contains(opaquePackages, v.Type().PkgPath()) {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		w.addPointer(path, v)
	case reflect.Interface:
		w.add(path, v.Elem())
	case reflect.Struct:
		w.addStruct(path, v)
	case reflect.Map:
		elems := map[string]reflect.Value{}
		for key, elem := range v.Seq2() {
			elems[fmt.Sprintf("%s[%s]", path, showValue(key))] = elem
		}
		for _, path := range slices.Sorted(maps.Keys(elems)) {
			w.add(path, elems[path])
		}
	case reflect.Slice, reflect.Array:
		if v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8 {
			w.found[path] = fmt.Sprintf("%q", v.Bytes())
			return
		}
		for i := range v.Len() {
			w.add(fmt.Sprintf("%s[%d]", path, i), v.Index(i))
		}
	case reflect.Func:
		w.found[path] = locate(v.Interface()).Name
	case reflect.Chan, reflect.UnsafePointer:
	default:
		w.found[path] = showValue(v)
	}
}

func (w fieldWalk) addPointer(path string, v reflect.Value) {
	pointer := seenPointer{v.Type(), v.Pointer()}
	first, isSeen := w.seen[pointer]
	switch {
	case v.IsNil():
		w.found[path] = "nil"
	case isSeen && v.Type().Elem().Size() > 0:
		w.found[path] = "the same pointer as " + first
	default:
		w.seen[pointer] = path
		w.add(path, v.Elem())
	}
}

func (w fieldWalk) addStruct(path string, v reflect.Value) {
	if !v.CanAddr() {
		v = value.Addressable(v)
	}
	switch s := v.Addr().Interface().(type) {
	case *time.Time:
		if w.found[path] = s.UTC().Format(time.RFC3339Nano); w.hasZones {
			w.found[path] = s.Format(time.RFC3339Nano)
		}
		return
	case value.Container:
		if of, _, _ := s.Stored().Types(); of == v.Type() {
			s.Stored().Each(func(key, elem reflect.Value) { w.add(fmt.Sprintf("%s[%s]", path, showValue(key)), elem) })
			return
		}
	}
	if v.NumField() == 0 {
		w.found[path] = "{}"
	}
	for field, inner := range v.Fields() {
		if field.IsExported() || field.Type.Kind() != reflect.Interface { // an unexported interface is usually a logger or a metric
			w.add(path+"."+field.Name, reflect.NewAt(field.Type, inner.Addr().UnsafePointer()).Elem())
		}
	}
}

func showValue(v reflect.Value) string {
	if v.Kind() == reflect.String {
		return fmt.Sprintf("%q", v.String())
	}
	return fmt.Sprint(v)
}
