package jsonform

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/connectraft/connect/internal/state/value"
)

// Member is a struct field or a map entry in a result of Tree.
type Member struct {
	Name  string
	Value any
	// IsField distinguishes a field of a struct from an entry of a map.
	IsField bool
}

// Set holds the keys of a map with struct{} elements in a result of Tree.
type Set []string

// Tree converts v, which must be addressable, to the intermediate form of RESP responses: nil, bool, int64, uint64,
// float64, string, []byte, []any, []Member or Set. Times, durations and types with MarshalText become strings.
//
// It ignores the JSON tags and methods, so it is not for a result of HTTPForm. For a result of
// RedisForm, it may panic with a [MarshalError].
func (t *Type) Tree(v reflect.Value) any {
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
		if at.IsZero() {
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
	return t.treeOfComposite(v)
}

// failedTree handles the error of a marshal method. A zero value, such as an enum that was never
// set, is null, as in a snapshot.
func (t *Type) failedTree(v reflect.Value, err error) any {
	switch {
	case t.mode == modeStored: // for an operator, who may be looking for this value
		return err.Error()
	case v.IsZero():
		return nil
	}
	panic(MarshalError{fmt.Errorf("a %v: %w", t.goType, err)})
}

// Shortest converts a float32 value to the float64 with the same shortest decimal form: 0.1 stays 0.1.
func Shortest(f float64) float64 {
	f, _ = strconv.ParseFloat(strconv.FormatFloat(f, 'g', -1, 32), 64) // cannot fail
	return f
}

func (t *Type) treeOfComposite(v reflect.Value) any {
	switch isNullable := t.kind != value.KindArray && t.kind != value.KindSorted; {
	case t.kind == value.KindStruct:
		members := make([]Member, len(t.fields))
		for i := range t.fields {
			f := &t.fields[i]
			members[i] = Member{Name: f.name, Value: f.Tree(f.in(v)), IsField: true}
		}
		return members
	case isNullable && v.IsNil():
		return nil
	case t.kind == value.KindPointer:
		return t.elem.Tree(v.Elem())
	case t.kind == value.KindBytes:
		return v.Bytes()
	case t.key != nil:
		return t.treeOfMap(v)
	}

	list := make([]any, v.Len())
	for i := range list {
		list[i] = t.elem.Tree(v.Index(i))
	}
	return list
}

// treeOfMap returns a Set if the elements are empty structs, and otherwise the entries.
func (t *Type) treeOfMap(v reflect.Value) any {
	isSet := t.elem.kind == value.KindStruct && len(t.elem.fields) == 0
	keys, entries := Set{}, []Member{}
	t.eachEntry(v, func(name string, elem reflect.Value) {
		if isSet {
			keys = append(keys, name)
		} else {
			entries = append(entries, Member{Name: name, Value: t.elem.Tree(elem)})
		}
	})
	if isSet {
		return keys
	}
	return entries
}

// eachEntry calls f for the entries of a Go map or a Sorted, in a deterministic order. It panics if two keys have become
// equal for a client, because JSON replaces invalid UTF-8. The client would keep only one of the entries.
func (t *Type) eachEntry(v reflect.Value, f func(name string, elem reflect.Value)) {
	seen := map[string]bool{}
	visit := func(name string, elem reflect.Value) {
		if t.mode != modeStored && hasReplacement(name) {
			received := name
			if t.mode != modeRedis { // RESP keeps the bytes, except in a key that is JSON itself
				received = string([]rune(name))
			}
			if seen[received] {
				panic(MarshalError{fmt.Errorf("two keys of a %v are %.64q in JSON: want UTF-8", t.goType, received)})
			}
			seen[received] = true
		}
		f(name, elem)
	}

	if t.kind == value.KindSorted {
		sorted(v).Each(func(key, elem reflect.Value) { visit(t.key.keyName(key), elem) })
		return
	}
	for _, entry := range t.namedEntries(v) {
		visit(entry.name, entry.elem)
	}
}

// namedEntry is a copy of an entry of a Go map.
type namedEntry struct {
	key  []byte // encoded
	name string
	elem reflect.Value
}

// namedEntries sorts the entries of a Go map by encoded key. Inside a field with JSONTag it sorts them by name, like
// encoding/json: the kind of such a key describes its JSON, so it cannot be encoded.
func (t *Type) namedEntries(v reflect.Value) []namedEntry {
	var keys []byte
	entries := make([]namedEntry, 0, v.Len())
	key, elems := reflect.New(t.key.goType).Elem(), reflect.MakeSlice(t.elems, v.Len(), v.Len())
	for iter := v.MapRange(); iter.Next(); {
		start, elem := len(keys), elems.Index(len(entries))
		key.SetIterKey(iter)
		elem.SetIterValue(iter)
		if !t.key.isStandard {
			keys = t.key.stored.AppendSortKey(keys, key)
		}
		entries = append(entries, namedEntry{keys[start:], t.key.keyName(key), elem})
	}
	slices.SortFunc(entries, func(a, b namedEntry) int { return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(a.name, b.name)) })
	return entries
}

// hasReplacement reports whether text contains invalid UTF-8, or what JSON replaces that with.
func hasReplacement(text string) bool {
	return strings.ContainsRune(text, utf8.RuneError) || strings.Contains(text, `\ufffd`)
}

// keyName returns the name of the map entry whose key is v.
func (t *Type) keyName(v reflect.Value) string {
	if !t.isStandard {
		return t.keyText(v)
	}

	// encoding/json has other rules for keys than for values, so let it convert a map with this key.
	entry := reflect.MakeMap(reflect.MapOf(t.goType, reflect.TypeOf(0)))
	entry.SetMapIndex(v, reflect.ValueOf(0))
	encoded, err := json.Marshal(entry.Interface())
	if err != nil {
		panic(MarshalError{err})
	}
	return string(unquote(encoded[len("{") : len(encoded)-len(":0}")]))
}

// keyText formats a map key. Strings and bytes are used as they are, and other values become JSON.
func (t *Type) keyText(v reflect.Value) string {
	if t.kind < value.KindStruct {
		switch leaf := t.Tree(v).(type) {
		case string:
			return leaf
		case []byte:
			return string(leaf)
		}
	}
	return string(t.AppendJSON(nil, v))
}
