package value

import (
	"fmt"
	"reflect"
	"slices"
	"unsafe"
)

// Sorted is an ordered map, such as statemachine.Map. It is encoded like a Go map, but in key order.
//
// The result of Container.Stored refers to the variable, not to its contents: it follows an assignment of another map to that
// variable. Copy and Guard modify the original, whose nodes become shared, so they need exclusive access like a write.
type Sorted interface {
	// Types returns the map, key and element types.
	Types() (of, key, elem reflect.Type)
	Len() int
	Clear()
	// Root returns the variable inside the map that points to its entries. Maps with the same root
	// share their entries, unless there are none. The root of a map on disk is nil.
	Root() *unsafe.Pointer
	// Each calls f for each entry. The arguments are addressable, and valid until f returns.
	Each(f func(key, elem reflect.Value))
	// EachFrom calls yield for the entries from the key first, or for all if first is invalid, until it returns false. The arguments
	// are addressable copies.
	EachFrom(first reflect.Value, yield func(key, elem reflect.Value) bool)
	// Entry returns variables for a key and an element, and a function that puts them into the map.
	Entry() (key, elem reflect.Value, put func())
	// Copy returns a copy-on-write clone in constant time. It supports only Len and then one call of
	// Each, which releases the entries.
	Copy() Sorted
	// Guard is like Copy, for elements that contain references. The map calls g.Preserve before it exposes an element to a command.
	Guard(g *Guard) Guarded
}

// Container is a type that holds a Sorted.
type Container interface{ Stored() Sorted }

// sortedTypes returns the types of the keys and elements if t is a Sorted. A struct that embeds one has its methods
// too, but is not a Sorted.
func sortedTypes(t reflect.Type) (key, elem reflect.Type) {
	if t.Kind() != reflect.Struct || !isContainer(t) {
		return nil, nil
	}
	for f := range t.Fields() {
		if f.Anonymous && isContainer(f.Type) {
			return nil, nil
		}
	}

	_, key, elem = reflect.New(t).Interface().(Container).Stored().Types()
	return key, elem
}

// isContainer reports whether t or a pointer to it implements Container.
func isContainer(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[Container]()) || reflect.PointerTo(t).Implements(reflect.TypeFor[Container]())
}

// IsSorted reports whether t is a Sorted map.
func IsSorted(t reflect.Type) bool {
	key, _ := sortedTypes(t)
	return key != nil
}

func (t *Type) sorted(at unsafe.Pointer) Sorted { return t.pointer(at).(Container).Stored() }

// rootOffset returns the offset of Sorted.Root in a variable of type t.
func rootOffset(t reflect.Type) uintptr {
	v := reflect.New(t)
	return uintptr(unsafe.Pointer(v.Interface().(Container).Stored().Root())) - v.Pointer()
}

// isEmpty reports whether a Sorted map has no entries in the state that e encodes. A command may have
// emptied it since a freeze, through a copy. An empty root never gets entries again.
func (t *Type) isEmpty(at unsafe.Pointer, e *encoder) bool {
	if old, isPreserved := e.cowState.preimageAt(t, at); isPreserved {
		return old.isZero
	}
	return t.sorted(at).Len() == 0
}

func (t *Type) encodeSorted(e *encoder, s Sorted) {
	length := s.Len()
	if e.isTooLong(t, length) {
		return
	}
	e.head(majorMap, uint64(length))
	each, count := *e, 0 // the closure's variables escape to the heap, and e should not
	if stored, ok := s.(EncodedMap); ok && stored.AcceptsEncoded() {
		each.sharing = nil // the elements are temporary copies, whose addresses are reused
	}
	s.Each(func(key, elem reflect.Value) {
		t.key.encode(&each, address(key))
		t.elem.encode(&each, address(elem))
		count++
	})
	each.sharing = e.sharing
	*e = each
	t.checkCount(e, length, count)
}

// checkCount fails if a Sorted's length differs from the number of entries written, since the output could not be decoded.
func (t *Type) checkCount(e *encoder, counted, found int) {
	if counted != found {
		e.fail(fmt.Errorf("value: a %v counts %d keys and has %d: it was changed outside a write",
			t.goType, counted, found))
	}
}

func (t *Type) decodeSorted(d *decoder, at unsafe.Pointer) {
	s := t.sorted(at)
	s.Clear()
	if d.isNull() { // encoded from a nil Go map
		return
	}
	count := d.expect(majorMap, t)
	if d.reserve(count, t.entrySize()); d.err != nil || count == 0 {
		return
	}
	key, elem, put := s.Entry()
	encoded, mayCopy := s.(EncodedMap)
	for ; count > 0 && d.err == nil; count-- {
		if mayCopy && encoded.AcceptsEncoded() {
			t.copyEntries(d, count, key, elem, encoded)
			return
		}
		t.decodeEntries(d, 1, key, elem, put)
	}
}

// IsFlat reports whether the type consists only of plain values (see isPlain) and Sorted maps with plain elements. Such elements
// can be modified only through the map's methods.
func (t *Type) IsFlat() bool {
	switch t.kind {
	case KindStruct:
		return !slices.ContainsFunc(t.fields, func(f field) bool { return !f.IsFlat() })
	case KindSorted:
		return t.elem.isPlain()
	}
	return t.isPlain()
}

// isPlain reports whether a shallow copy of a value shares no mutable memory with the original.
func (t *Type) isPlain() bool { return t.findInline((*Type).mayRefer) == nil }

// mayRefer reports whether t is a pointer, a slice, a map of either kind, or a marshaler.
func (t *Type) mayRefer() bool {
	hasTarget := t.elem != nil && t.kind != KindArray
	return hasTarget || t.isCustom()
}
