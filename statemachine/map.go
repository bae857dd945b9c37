package statemachine

import (
	"cmp"
	"encoding/json"
	"iter"
	"maps"
	"reflect"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/internal/typed/footprint"
	"github.com/connectraft/connect/internal/value"
)

// Map is a map for states. The zero value is empty and ready to use. It has three advantages over a Go map:
//
//   - Its keys are sorted, so a command that ranges over it does the same on every node.
//   - Nodes write a Map of any size to a snapshot while they apply commands, if it is a field of the state or of a struct or
//     array in it. Its elements may have slices, maps, pointers and Maps, and commands may change those in place. Such an element
//     is encoded in one piece while commands wait, so prefer many small elements to a few large ones.
//   - A watched read runs again only when a key that it has looked at changes, or a field outside the Maps does. So keep
//     a counter that most commands change in a Map too. For that, the state's struct must consist of Maps, numbers, strings,
//     times, and structs or arrays of these. The same holds for the elements of the Maps, except that they must not contain Maps.
//
// Snapshots do not preserve sharing: a command that changes a value which several elements refer to must store it in all of them.
// Commands must not change memory that elements share in part, as a slice and a part of it do, or a struct and a pointer to its field.
//
// It is encoded as a Go map is, so either can replace the other. A copy of a Map shares its content: pass a pointer.
type Map[K cmp.Ordered, V any] struct {
	tree    btree.Map[K, boxed[V]]
	changes uint64              // counts Set and Delete, so that a running loop notices them
	notes   *footprint.Notes[K] // nil until a read is followed: see mapnotes.go
	frozen  *frozenMap[K, V]    // nil until elements with references are frozen: see mapfreeze.go
}

// boxed hides the methods of an element. After a freeze the tree would replace elements by what their method Copy returns, and
// a command that holds a pointer to one would change the wrong value.
type boxed[V any] struct{ elem V }

// Get returns the element with a key, and whether there is one.
func (m *Map[K, V]) Get(key K) (V, bool) {
	if m.notes != nil {
		m.notes.Key(key)
	}
	if m.frozen != nil {
		m.frozen.beforeAccess(key)
	}
	box, ok := m.tree.Get(key)
	return box.elem, ok
}

// At returns the element with a key, or its zero value.
func (m *Map[K, V]) At(key K) V {
	elem, _ := m.Get(key)
	return elem
}

// Set stores an element under a key.
func (m *Map[K, V]) Set(key K, elem V) {
	m.changes++
	keys := m.tree.Len()
	m.tree.Set(key, boxed[V]{elem})
	if m.notes != nil {
		m.report(key, keys)
	}
}

// Delete removes a key and its element if they are there.
func (m *Map[K, V]) Delete(key K) {
	m.changes++
	keys := m.tree.Len()
	m.tree.Delete(key)
	if m.notes != nil {
		m.report(key, keys)
	}
}

// Len returns the number of keys.
func (m *Map[K, V]) Len() int {
	if m.notes != nil {
		m.notes.Length()
	}
	return m.tree.Len()
}

// All yields all keys in their order with their elements. The loop may change the map, and sees its changes to later keys.
func (m *Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		var noted footprint.Scan
		if m.notes != nil {
			noted = m.notes.All()
		}
		m.walk(m.tree.Scan, noted, yield)
	}
}

// From yields the keys that are not less than first, as All does.
func (m *Map[K, V]) From(first K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		var noted footprint.Scan
		if m.notes != nil {
			noted = m.notes.From(first)
		}
		m.walk(func(f func(K, boxed[V]) bool) { m.tree.Ascend(first, f) }, noted, yield)
	}
}

// walk yields what scan finds. When the loop changes the map, walk starts a new scan after the last key. What a running scan
// shows of a change depends on the layout of the tree and on when it was copied, and both differ between nodes.
func (m *Map[K, V]) walk(scan func(func(K, boxed[V]) bool), noted footprint.Scan, yield func(K, V) bool) {
	var last K
	isChanged := false
	frozen := m.frozen // belongs to the tree that is scanned, even if the loop assigns another Map to m
	visit := func(key K, box boxed[V]) bool {
		if frozen != nil {
			frozen.beforeAccess(key)
		}
		before := m.changes
		if !yield(key, box.elem) {
			if noted != 0 && m.notes != nil {
				m.notes.Stop(noted, key)
			}
			return false
		}
		last, isChanged = key, m.changes != before
		return !isChanged
	}
	for scan(visit); isChanged; {
		isChanged, frozen = false, m.frozen
		m.tree.Ascend(last, func(key K, box boxed[V]) bool { return cmp.Compare(key, last) == 0 || visit(key, box) })
	}
}

// DeleteFunc removes the entries for which del returns true.
func (m *Map[K, V]) DeleteFunc(del func(key K, elem V) bool) {
	var keys []K
	for key, elem := range m.All() {
		if del(key, elem) {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		m.Delete(key)
	}
}

// MarshalJSON writes the map as a Go map, for a state that writes itself with package encoding/json. A struct that
// embeds a Map has this method too, and its other fields are not written: use a named field instead.
func (m Map[K, V]) MarshalJSON() ([]byte, error) { return json.Marshal(maps.Collect(m.All())) }

// UnmarshalJSON replaces the content by that of a Go map.
func (m *Map[K, V]) UnmarshalJSON(src []byte) error {
	var read map[K]V
	if err := json.Unmarshal(src, &read); err != nil {
		return err
	}
	m.clear()
	for key, elem := range read {
		m.Set(key, elem)
	}
	return nil
}

// clear removes all keys. It reports none of them and drops its notes, so a followed state takes it for a change of everything.
func (m *Map[K, V]) clear() {
	m.changes++
	m.notes = nil
	m.tree.Clear()
}

// Stored gives the snapshot encoder access to the map's content.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (m *Map[K, V]) Stored() value.Sorted { return stored[K, V]{m} }

// stored adapts a Map to value.Sorted.
type stored[K cmp.Ordered, V any] struct{ *Map[K, V] }

func (stored[K, V]) Types() (of, key, elem reflect.Type) {
	return reflect.TypeFor[Map[K, V]](), reflect.TypeFor[K](), reflect.TypeFor[V]()
}

func (s stored[K, V]) Clear() { s.clear() }

func (s stored[K, V]) Each(f func(key, elem reflect.Value)) {
	key, elem := new(K), new(V)
	keyValue, elemValue := reflect.ValueOf(key).Elem(), reflect.ValueOf(elem).Elem()
	for k, v := range s.All() {
		*key, *elem = k, v
		f(keyValue, elemValue)
	}
}

func (s stored[K, V]) Entry() (key, elem reflect.Value, put func()) {
	k, v := new(K), new(V)
	return reflect.ValueOf(k).Elem(), reflect.ValueOf(v).Elem(), func() { s.Set(*k, *v) }
}
