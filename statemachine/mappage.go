package statemachine

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"reflect"
	"strings"
	"unsafe"

	"github.com/connectraft/connect/internal/state/backing"
)

// KeyValue is a row of a [Page] of a [Map] or a [Table].
type KeyValue[K cmp.Ordered, V any] struct {
	Key   K
	Value V
}

// pager provides the methods of a Map or a Table that read pages and count keys.
//
// They are promoted from an embedded type, because a program may embed a Map next to its own type with a field or method Page. Go
// selects the shallowest name, so that selector keeps its meaning. A method of Map itself would make it ambiguous.
//
// Invariant: a pager has the address of its Map. It has no size, and precedes all fields that have one.
type pager[K cmp.Ordered, V any] struct{}

// Page returns one page of the keys and their elements, in key order. A cursor that is malformed,
// or that belongs to another field of the state, gets [ErrPageCursor]. A cursor holds the last key
// of its page, so it remains valid after any write, and on every replica. The keys must be strings
// or integers.
func (p *pager[K, V]) Page(paging Paging) (page Page[KeyValue[K, V]], err error) {
	page.Next, err = readPage((*Map[K, V])(unsafe.Pointer(p)), nil, nil, paging, &page.Rows)
	return page, err
}

// PageRange is like Page, for the keys with from <= key < to. A cursor outside that range gets [ErrPageCursor].
func (p *pager[K, V]) PageRange(from, to K, paging Paging) (page Page[KeyValue[K, V]], err error) {
	page.Next, err = readPage((*Map[K, V])(unsafe.Pointer(p)), from, to, paging, &page.Rows)
	return page, err
}

// PageFrom is like PageRange, without an upper bound.
func (p *pager[K, V]) PageFrom(first K, paging Paging) (page Page[KeyValue[K, V]], err error) {
	page.Next, err = readPage((*Map[K, V])(unsafe.Pointer(p)), first, nil, paging, &page.Rows)
	return page, err
}

// CursorAfter returns the [Paging.Cursor] of the page that follows key, in either direction. The
// key need not exist.
func (p *pager[K, V]) CursorAfter(key K) string {
	return cursorTagOf(&(*Map[K, V])(unsafe.Pointer(p)).mapState) + encodeKeyCursor(reflect.ValueOf(key))
}

// readPage stores a page of a range in rows, which points to a slice of KeyValue, and returns the next cursor. A nil bound sets no
// limit. It is not generic, because every service would compile it again for each of its Maps.
func readPage(m anyMap, from, to any, paging Paging, rows any) (next string, err error) {
	entry, key, elem := stored{anyMap: m}.newEntry()
	if key.CanFloat() {
		return "", fmt.Errorf("statemachine: cannot page by keys of type %v: want strings or integers", key.Type())
	}
	state, _, _ := m.untyped()
	start, end := from, to
	if paging.Backward {
		start, end = to, from
	}
	if paging.Cursor != "" {
		if !parseKeyCursor(strings.TrimPrefix(paging.Cursor, cursorTagOf(state)), from, to, key) {
			return "", ErrPageCursor
		}
		start = key.Interface()
	}

	list, size := reflect.ValueOf(rows).Elem(), 0
	list.Set(reflect.MakeSlice(list.Type(), 0, 0)) // not null in JSON
	var encoded []byte
	m.scanInto(entry, start, end, scanOptions{isBackward: paging.Backward}, func() bool {
		n := list.Len()
		if n == 0 && paging.Cursor != "" && key.Interface() == start { // the last row of the previous page
			return true
		}
		if n == paging.limit() || size >= pageRowBytes {
			next = cursorTagOf(state) + encodeKeyCursor(list.Index(n-1).Field(0))
			return false
		}

		list.Grow(1)
		list.SetLen(n + 1)
		list.Index(n).Field(0).Set(key)
		list.Index(n).Field(1).Set(elem)
		if state.link != nil && state.link.machine.commands.pageSize.applies() {
			encoded, _ = state.link.field.AppendEntry(encoded[:0], key, elem) // only the size matters
			size += len(encoded)
		}
		return true
	})
	return next, nil
}

// keyCursorPrefix sorts after every position in an index, so that a Map and an index reject each other's cursors.
const keyCursorPrefix = string(afterTags)

// encodeKeyCursor returns the cursor that continues after a key. Clients keep cursors across upgrades, so the format must not change.
func encodeKeyCursor(key reflect.Value) string {
	return encodePageCursor(keyCursorPrefix + primaryOf(key.Interface()).text)
}

// parseKeyCursor sets key to the key in a cursor, and reports whether the cursor is well-formed and within the range.
func parseKeyCursor(cursor string, from, to any, key reflect.Value) bool {
	text, _ := base64.RawURLEncoding.DecodeString(cursor) // a malformed cursor differs from the encoding of any key
	parsePrimary(strings.TrimPrefix(string(text), keyCursorPrefix), key)
	position := backing.SortKey(key.Interface())
	isBelow := from != nil && position < backing.SortKey(from)
	isAbove := to != nil && position >= backing.SortKey(to)
	return !isBelow && !isAbove && encodeKeyCursor(key) == cursor
}

// cursorTagOf returns the tag of a Map's cursors, or "" if it is not a field of the state. A Map
// that a command has moved out of its field keeps its link, but not on a restored replica.
func cursorTagOf(m *mapState) string {
	if m.link == nil || m.link.state != m {
		return ""
	}
	return m.link.machine.commands.cursorTag(m.link.field.Position)
}
