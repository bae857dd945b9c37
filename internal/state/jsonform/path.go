package jsonform

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/connectraft/connect/internal/state/value"
)

// splitPath returns the segments of a path: field names, keys and indexes, separated by slashes. A segment may be a Go string literal.
func splitPath(path string) (segments []string, err error) {
	for rest := strings.TrimPrefix(path, "/"); rest != ""; {
		segment, after, _ := strings.Cut(rest, "/")
		if rest[0] == '"' {
			quoted, _ := strconv.QuotedPrefix(rest) // empty if malformed, which Unquote rejects
			var extra string
			extra, after, _ = strings.Cut(rest[len(quoted):], "/")
			if segment, err = strconv.Unquote(quoted + extra); err != nil {
				return nil, fmt.Errorf(`invalid quoting at %s: want a path such as pages/"a/b"/title`, sanitize(rest))
			}
		}
		segments, rest = append(segments, segment), after
	}
	return segments, nil
}

// unquoteBound accepts the bound of a range both as plain text and as joinPath prints it.
func unquoteBound(bound string) string {
	if key, err := strconv.Unquote(bound); err == nil && bound[0] == '"' {
		return key
	}
	return bound
}

// joinPath appends a segment to a path, with quotes if it needs them. The result is printable.
func joinPath(path, segment string) string {
	quoted := strconv.Quote(segment)
	if segment == "" || len(quoted) != len(segment)+2 || strings.ContainsAny(segment, "/ ") {
		segment = quoted
	}
	return path + "/" + segment
}

// composite is a string type whose keys have their own syntax in paths, such as statemachine.Key.
type composite interface {
	Syntax() (format, parse func(string) string)
}

// Listed is a Sorted that a listing shows with other entries than the stored ones, such as a
// statemachine.Feed.
type Listed interface {
	ListedTypes() (key, elem reflect.Type)
	// EachListed is like Sorted.EachFrom.
	EachListed(first reflect.Value, yield func(key, elem reflect.Value) bool)
}

// KeyText formats an addressable map key as a segment of a path.
func (t *Type) KeyText(key reflect.Value) string {
	if c, ok := key.Interface().(composite); ok && t.kind == value.KindString {
		format, _ := c.Syntax()
		return format(key.String())
	}
	if t.isScalar() {
		return t.keyText(key)
	}
	return string(t.AppendJSON(nil, key))
}

// parseSegment converts a segment to a key of a map, or to the int that is the position of a field or a list element.
func (t *Type) parseSegment(segment string) (reflect.Value, error) {
	switch {
	case t.key != nil:
		key, mem := reflect.New(t.key.goType).Elem(), value.BudgetFor(len(segment))
		if c, ok := key.Interface().(composite); ok && t.key.kind == value.KindString {
			_, parse := c.Syntax()
			key.SetString(parse(segment))
			return key, nil
		}
		return key, t.key.parseArg([]byte(segment), key, place{name: "key"}, &mem)
	case t.kind == value.KindStruct:
		if f := t.fieldOf(segment); f != nil {
			return reflect.ValueOf(f.index), nil
		}
		return reflect.Value{}, t.unknownField(sanitize(segment))
	case t.kind == value.KindSlice, t.kind == value.KindArray:
		if i, err := strconv.Atoi(segment); err == nil && i >= 0 {
			return reflect.ValueOf(i), nil
		}
		return reflect.Value{}, fmt.Errorf("index %s: want an integer of 0 or more", sanitize(segment))
	}
	return reflect.Value{}, fmt.Errorf("a value of type %v has no fields or keys", t.goType)
}

// located is an addressable value with its type and its path. v is invalid if nothing exists at the path.
type located struct {
	*Type
	v    reflect.Value
	path string
}

// indirect follows pointers, and gives a Listed the types that it is listed with.
func (l located) indirect() located {
	for depth := 0; l.kind == value.KindPointer && depth < value.DepthMax; depth++ {
		l.Type, l.v = l.elem, reflect.Indirect(l.v)
	}
	if listed, ok := l.listed(); ok {
		key, elem := listed.ListedTypes()
		l.Type = new(*l.Type)
		l.key, l.elem = ofComponent(key), ofComponent(elem)
	}
	return l
}

func (l located) listed() (listed Listed, ok bool) {
	if l.kind == value.KindSorted && l.v.IsValid() {
		listed, ok = sorted(l.v).(Listed)
	}
	return listed, ok
}

// child returns the part of l that a segment names. It checks the segment even if l does not exist, so all shards report the same error.
func (l located) child(segment string) (located, error) {
	key, err := l.parseSegment(segment)
	if err != nil {
		return located{}, err
	}
	child := located{Type: l.elem, path: joinPath(l.path, segment)}
	if f := l.fieldOf(segment); f != nil {
		child.Type, child.path = f.Type, joinPath(l.path, f.name)
	}
	switch {
	case !l.v.IsValid():
	case l.kind == value.KindMap:
		if elem := l.v.MapIndex(key); elem.IsValid() {
			child.v = value.Addressable(elem)
		}
	default:
		for firstKey, first := range l.children(key) {
			if firstKey.Equal(key) {
				child = first
			}
			break
		}
	}
	return child, nil
}
