package value

import (
	"fmt"
	"reflect"
	"unsafe"
)

// Sorted is a map with sorted keys, such as statemachine.Map. It is encoded as a Go map is, in the order of its keys.
type Sorted interface {
	// Types returns the type of the map itself, and those of its keys and elements.
	Types() (of, key, elem reflect.Type)
	Len() int
	Clear()
	// Each calls f for each entry with its key and its element, which are addressable, and valid until f returns.
	Each(f func(key, elem reflect.Value))
	// Entry returns variables for a key and an element, and a function that puts them into the map.
	Entry() (key, elem reflect.Value, put func())
	// FreezeTo makes to, of the same type, a copy that stays as it is when the map changes.
	FreezeTo(to Sorted)
}

// container is a type that holds a Sorted.
type container interface{ Stored() Sorted }

// sortedTypes returns the types of the keys and elements if t is a Sorted. A struct that embeds one has its methods
// too, but is not a Sorted.
func sortedTypes(t reflect.Type) (key, elem reflect.Type) {
	if !reflect.PointerTo(t).Implements(reflect.TypeFor[container]()) {
		return nil, nil
	}
	of, key, elem := reflect.New(t).Interface().(container).Stored().Types()
	if of != t {
		return nil, nil
	}
	return key, elem
}

func (t *Type) sorted(at unsafe.Pointer) Sorted { return t.pointer(at).(container).Stored() }

func (t *Type) encodeSorted(e *encoder, at unsafe.Pointer) {
	s := t.sorted(at)
	e.head(majorMap, uint64(s.Len()))
	each, count := *e, 0 // the closure's variables escape to the heap, and e should not
	s.Each(func(key, elem reflect.Value) {
		t.key.encode(&each, address(key))
		t.elem.encode(&each, address(elem))
		count++
	})
	*e = each
	if count != s.Len() { // the count is written first, so the map could not be read
		e.fail(fmt.Errorf("value: a %v counts %d keys and has %d: it was changed through a copy, so use a pointer to it", t.goType,
			s.Len(), count))
	}
}

func (t *Type) decodeSorted(d *decoder, at unsafe.Pointer) {
	s := t.sorted(at)
	s.Clear()
	if d.isNull() { // it was a Go map, and that was nil
		return
	}
	count := d.expect(majorMap, t)
	if d.reserve(count, t.entrySize()); d.err != nil || count == 0 {
		return
	}
	key, elem, put := s.Entry()
	t.decodeEntries(d, count, key, elem, put)
}

func (t *Type) treeOfSorted(v reflect.Value) any {
	s := t.sorted(address(v))
	members := make([]Member, 0, s.Len())
	s.Each(func(key, elem reflect.Value) {
		members = append(members, Member{word(t.key.Tree(key)), t.elem.Tree(elem)})
	})
	return t.mapOrSet(members)
}

// CanFreeze reports whether Freeze can copy values of the type: they consist only of plain values (see isPlain), and of
// Sorted maps with plain elements.
func (t *Type) CanFreeze() bool {
	switch t.kind {
	case kindStruct:
		for _, f := range t.fields {
			if !f.CanFreeze() {
				return false
			}
		}
		return true
	case kindSorted:
		return t.elem.isPlain()
	}
	return t.isPlain()
}

// isPlain reports whether a copy of a variable shares nothing that can be changed.
func (t *Type) isPlain() bool {
	switch t.kind {
	case kindStruct:
		for _, f := range t.fields {
			if !f.isPlain() {
				return false
			}
		}
		return true
	case kindArray:
		return t.elem.isPlain()
	case kindBytes, kindSlice, kindMap, kindSorted, kindPointer, kindBinary, kindText:
		return false
	}
	return true
}

// Freeze returns a copy of v that stays as it is when v changes. It takes the same time whatever the size of its maps.
func (t *Type) Freeze(v reflect.Value) reflect.Value {
	frozen := addressable(v)
	t.freeze(address(v), address(frozen))
	return frozen
}

func (t *Type) freeze(from, to unsafe.Pointer) {
	switch t.kind {
	case kindSorted:
		t.sorted(from).FreezeTo(t.sorted(to))
	case kindStruct:
		for _, f := range t.fields {
			f.freeze(unsafe.Add(from, f.offset), unsafe.Add(to, f.offset))
		}
	}
}
