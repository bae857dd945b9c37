package statemachine

import (
	"cmp"
	"encoding/json"
	"iter"
	"maps"
	"reflect"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/internal/typed/backing"
	"github.com/connectraft/connect/internal/typed/footprint"
)

// Map is an ordered map for use in a replicated state. The zero value is empty and ready to use. It has three
// advantages over a Go map:
//
//   - Its keys are sorted, so iteration is deterministic, and can cover a range in either direction. See [Key] for
//     composite keys.
//   - Snapshotting a Map does not block writes, regardless of its size. This requires the Map to be a field of the
//     state, directly or through nested structs or arrays. Elements may contain slices, maps, pointers and Maps, and
//     commands may modify them in place. Commands do wait while one such element is being encoded, so prefer many small
//     elements to a few large ones.
//   - A watched read is re-evaluated only when a key that it accessed changes, or when a field outside the Maps
//     changes. Frequently updated values, such as counters, therefore also belong in a Map. This optimization requires
//     a state that contains only Maps, numbers, strings, times, and structs or arrays of these types. It is also disabled
//     if a Map element contains a slice, map, pointer or Map.
//
// Snapshots do not preserve aliasing: if several elements point to the same value, each has its own copy after a
// restore. A command that changes such a value must therefore update every element. Commands must not modify memory
// that overlaps between elements, such as a slice and its subslice, or a struct and a pointer to one of its fields.
//
// On a node with [state] storage = "disk", the Maps that are fields of the state, directly or through structs and arrays,
// are stored on disk. Their elements behave as if they were restored from a snapshot after every command. In a read, each
// access returns a new copy of the element, so compare keys instead of pointers. A write keeps every element with
// references that it accesses in memory until it returns, except for those that only [Map.DeleteFunc] visits.
//
// A Map has the same encoding as a Go map, so a field can be changed from one type to the other. Do not copy a Map,
// because the copies share their contents; pass a pointer.
type Map[K cmp.Ordered, V any] struct {
	tree    btree.Map[K, boxed[V]]
	changes uint64              // counts Set and Delete, so that a running loop notices them
	notes   *footprint.Index[K] // nil until a read is watched: see mapfootprint.go
	frozen  *frozenMap[K, V]    // nil until elements with references are frozen: see mapfreeze.go
	// disk replaces tree in a state on disk: see mapdisk.go. It belongs to the value, so it follows a Map that a command moves.
	disk *backing.Map[K, V] `digest:"-"`
}

// boxed hides the methods of an element. After a freeze the tree would replace elements by what their method Copy returns, and
// a command that holds a pointer to one would change the wrong value.
type boxed[V any] struct{ elem V }

// Get returns the element stored under key, and reports whether key is present.
func (m *Map[K, V]) Get(key K) (V, bool) {
	if m.notes != nil {
		m.notes.Key(key)
	}
	if m.frozen != nil {
		m.frozen.beforeAccess(key)
	}
	if m.disk != nil {
		return m.disk.Get(key)
	}
	box, ok := m.tree.Get(key)
	return box.elem, ok
}

// At returns the element stored under key, or the zero value if key is absent.
func (m *Map[K, V]) At(key K) V {
	elem, _ := m.Get(key)
	return elem
}

// Set stores an element under a key.
func (m *Map[K, V]) Set(key K, elem V) {
	m.changes++
	keys := m.count()
	if m.disk != nil {
		m.disk.Set(key, elem)
	} else {
		m.tree.Set(key, boxed[V]{elem})
	}
	if m.notes != nil {
		m.report(key, keys)
	}
}

// Delete removes key from the map, if it is present.
func (m *Map[K, V]) Delete(key K) {
	m.changes++
	keys := m.count()
	if m.disk != nil {
		m.disk.Delete(key)
	} else {
		m.tree.Delete(key)
	}
	if m.notes != nil {
		m.report(key, keys)
	}
}

// Len returns the number of keys.
func (m *Map[K, V]) Len() int {
	if m.notes != nil {
		m.notes.Length()
	}
	return m.count()
}

// count is like Len, but does not add to the footprint of a watched read.
func (m *Map[K, V]) count() int {
	if m.disk != nil {
		return m.disk.Table.Len()
	}
	return m.tree.Len()
}

// All yields the keys and elements in ascending key order. The loop body may modify the map, and the iteration reflects
// changes to keys that it has not reached yet.
func (m *Map[K, V]) All() iter.Seq2[K, V] { return m.iterate(footprint.Range[K]{}) }

// From is like All, but starts at the smallest key that is greater than or equal to first.
func (m *Map[K, V]) From(first K) iter.Seq2[K, V] {
	return m.iterate(footprint.Range[K]{From: first, HasFrom: true})
}

// Range is like All, but yields only the keys with from <= key < to.
func (m *Map[K, V]) Range(from, to K) iter.Seq2[K, V] {
	return m.iterate(footprint.Range[K]{From: from, HasFrom: true, To: to, HasTo: true})
}

// Backward is like All, in descending key order.
func (m *Map[K, V]) Backward() iter.Seq2[K, V] {
	return m.iterate(footprint.Range[K]{IsBackward: true})
}

// RangeBackward yields the same keys as Range, in descending order. To get the next page of a result, pass the last key
// of the previous page as to.
func (m *Map[K, V]) RangeBackward(from, to K) iter.Seq2[K, V] {
	return m.iterate(footprint.Range[K]{From: from, HasFrom: true, To: to, HasTo: true, IsBackward: true})
}

func (m *Map[K, V]) iterate(r footprint.Range[K]) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { m.walk(r, yield) }
}

// walk yields the entries in r. When the loop changes the map, walk starts a new scan after the last key. What a running scan
// shows of a change depends on the layout of the tree and on when it was copied, and both differ between nodes.
func (m *Map[K, V]) walk(r footprint.Range[K], yield func(K, V) bool) {
	var noted footprint.Scan
	if m.notes != nil {
		noted = m.notes.Range(r)
	}
	var last K
	isChanged := false
	frozen := m.frozen // belongs to the tree that is scanned, even if the loop assigns another Map to m
	visit := func(key K, box boxed[V]) bool {
		if r.EndsBefore(key) {
			return false
		}
		if frozen != nil {
			frozen.beforeAccess(key)
		}
		before, disk := m.changes, m.disk
		if !yield(key, box.elem) {
			if noted != 0 && m.notes != nil {
				m.notes.Stop(noted, key, r.IsBackward)
			}
			return false
		}
		last, isChanged = key, m.changes != before || m.disk != disk
		return !isChanged
	}
	m.scan(r, visit)
	for isChanged {
		isChanged, frozen = false, m.frozen
		m.scanAfter(last, r.IsBackward, visit)
	}
}

// scan visits the entries from the start of r, until visit returns false.
func (m *Map[K, V]) scan(r footprint.Range[K], visit func(K, boxed[V]) bool) {
	switch {
	case m.disk != nil:
		m.scanDisk(r, visit)
	case r.IsBackward && r.HasTo:
		m.scanAfter(r.To, r.IsBackward, visit)
	case r.IsBackward:
		m.tree.Reverse(visit)
	case r.HasFrom:
		m.tree.Ascend(r.From, visit)
	default:
		m.tree.Scan(visit)
	}
}

// scanAfter visits the entries that follow pivot in the given direction, until visit returns false.
func (m *Map[K, V]) scanAfter(pivot K, isBackward bool, visit func(K, boxed[V]) bool) {
	if m.disk != nil {
		m.scanDiskAfter(pivot, isBackward, visit)
		return
	}
	skipPivot := func(key K, box boxed[V]) bool { return cmp.Compare(key, pivot) == 0 || visit(key, box) }
	if isBackward {
		m.tree.Descend(pivot, skipPivot)
	} else {
		m.tree.Ascend(pivot, skipPivot)
	}
}

// DeleteFunc removes the entries for which del returns true. del may modify its element in place, but must not keep it to
// modify it after returning: a Map on disk would lose that change. Keep the key instead, and look it up again.
func (m *Map[K, V]) DeleteFunc(del func(key K, elem V) bool) {
	var keys []K
	for key, elem := range m.All() {
		disk := m.disk
		if del(key, elem) {
			keys = append(keys, key)
		}
		if disk != nil && disk.Release(key) {
			m.changes++
		}
	}
	for _, key := range keys {
		m.Delete(key)
	}
}

// MarshalJSON encodes the map as a JSON object, for states that write their snapshots with encoding/json. Do not embed
// a Map in such a state: this method would be promoted, and the struct's other fields would be omitted.
func (m Map[K, V]) MarshalJSON() ([]byte, error) { return json.Marshal(maps.Collect(m.All())) }

// UnmarshalJSON replaces the contents of the map with the given JSON object.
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
	m.notes, m.disk = nil, nil
	m.tree.Clear()
}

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
