package undo

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"
)

// Layout lists the references in a Go type. It includes unexported fields, so saving a marshaler calls none of its methods.
type Layout struct {
	of         reflect.Type
	size       uintptr
	references []reference
	// maps lists the Maps in the type itself. reachesMap is also set for one behind a reference.
	maps       []reference
	reachesMap bool
}

// reference is a pointer, slice or Go map at an offset.
type reference struct {
	offset uintptr
	of     reflect.Type
	kind   reflect.Kind
	elem   *Layout
}

// IsPlain reports whether a copy of a value shares no mutable memory with the original.
func (l *Layout) IsPlain() bool { return len(l.references) == 0 }

// Builder creates the layouts of one state.
type Builder struct {
	// IsMap recognizes the types that record their own changes.
	IsMap func(reflect.Type) bool
	// Err names each part whose changes cannot be rolled back.
	Err error

	known map[reflect.Type]*Layout
	// isState is set while the fields outside Maps are added.
	isState bool
}

// State returns the layout of a state, without its Map fields.
func (b *Builder) State(t reflect.Type) *Layout {
	l := &Layout{of: t, size: t.Size()}
	b.isState = true
	b.add(l, t, 0, t.String(), true)
	b.isState, b.known = false, nil // an element may have a type that is rejected outside Maps
	return l
}

// Element returns the layout of a type that is stored in a Map or behind a reference.
func (b *Builder) Element(t reflect.Type, path string) *Layout {
	if b.known == nil {
		b.known = map[reflect.Type]*Layout{}
	}
	if b.known[t] == nil {
		b.known[t] = &Layout{of: t, size: t.Size()}
		b.add(b.known[t], t, 0, path, false)
	}
	return b.known[t]
}

// markReachesMap sets reachesMap in l and in all layouts that refer to it so far.
func (b *Builder) markReachesMap(l *Layout) {
	l.reachesMap = true
	for _, other := range b.known {
		if !other.reachesMap && slices.ContainsFunc(other.references, func(r reference) bool { return r.elem == l }) {
			b.markReachesMap(other)
		}
	}
}

func (b *Builder) add(l *Layout, t reflect.Type, offset uintptr, path string, allowsMaps bool) {
	opaque := []reflect.Kind{reflect.Interface, reflect.Func, reflect.Chan, reflect.UnsafePointer}
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[*time.Location](): // immutable
	case b.IsMap(t):
		l.maps = append(l.maps, reference{offset: offset, of: t})
		b.markReachesMap(l)
		if !allowsMaps {
			b.reject(path, "a Map must be a field of the state; use a composite Key instead of nesting")
		}
	case slices.Contains(opaque, kind) || t.PkgPath() == "sync" || t.PkgPath() == "sync/atomic":
		b.reject(path, fmt.Sprintf("changes to a %v cannot be rolled back; store plain data instead", t))
	case kind == reflect.Map && b.isState:
		b.reject(path, "every write would copy this Go map; use a statemachine.Map, which has the same encoding")
	case kind == reflect.Struct:
		for f := range t.Fields() {
			if f.Name != "_" {
				b.add(l, f.Type, offset+f.Offset, path+"."+f.Name, allowsMaps && !isMarshaler(t))
			}
		}
	case kind == reflect.Array:
		for i := range t.Len() {
			b.add(l, t.Elem(), offset+uintptr(i)*t.Elem().Size(), path+"[]", allowsMaps && !isMarshaler(t))
		}
	case kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map:
		elem := b.Element(t.Elem(), path+"[]")
		if l.references = append(l.references, reference{offset, t, kind, elem}); elem.reachesMap {
			b.markReachesMap(l)
		}
	}
}

func (b *Builder) reject(path, reason string) {
	b.Err = errors.Join(b.Err, fmt.Errorf("%s: %s", path, reason))
}

func isMarshaler(t reflect.Type) bool {
	_, hasText := reflect.PointerTo(t).MethodByName("UnmarshalText")
	_, hasBinary := reflect.PointerTo(t).MethodByName("UnmarshalBinary")
	return hasText || hasBinary
}
