package value

import (
	"reflect"
	"slices"
	"unsafe"
)

// Copy is like Freeze, but copies the entries of the state's plain Go maps, so that they do not count toward fieldBytesMax. That takes
// time in proportion to their number, so it is only for a caller that would otherwise pause for Type.Write.
//
// Before any work, Copy reserves the memory for the copies and their sort, which Close releases. It returns nil if the state has no such
// map, if the reservation fails, or if another part of the state is too large for a view.
func (f *Freezer) Copy(v reflect.Value, reserve func(bytes int64) (release func())) *Frozen {
	copies, lackedMemory := mapCopies{}, f.LacksMemory
	bytes := copies.plan(f.state, address(v))
	f.LacksMemory = false
	if f.mode.Load() == modeBlock || !f.state.hasPlainMap() {
		return nil
	}
	if bytes == 0 { // the maps have become empty
		return f.freeze(new(Frozen), v, modeBlock)
	}

	z := &Frozen{copies: copies, release: reserve(bytes)}
	if z.release == nil {
		// More memory would not help if another field is too large. The first refusal checks that, and copies nothing.
		f.LacksMemory = lackedMemory || f.freeze(z, v, modeBlock) != nil
		z.Close()
		return nil
	}
	if f.freeze(z, v, modeBlock) == nil {
		return nil
	}

	for _, c := range copies {
		c.fill()
	}
	return z
}

// mapCopies holds the copies of a state's Go maps, by the address of their variables.
type mapCopies map[unsafe.Pointer]*mapCopy

// plan adds an unfilled copy for each Go map with plain keys and elements that is a variable or one of its fields. It returns the memory
// that they need. A copy shares its strings with the state, so its size is known.
func (m mapCopies) plan(t *Type, at unsafe.Pointer) (bytes int64) {
	for _, f := range t.fields {
		bytes += m.plan(f.Type, unsafe.Add(at, f.offset))
	}

	v := t.variable(at)
	if !t.isPlainMap() || v.Len() == 0 {
		return bytes
	}

	entry := t.entryType()
	m[at] = &mapCopy{of: t, entry: entry, entries: v}
	return int64(v.Len()) * (int64(entry.Size()) + sortItemBytes)
}

func (t *Type) isPlainMap() bool { return t.kind == KindMap && t.key.isPlain() && t.elem.isPlain() }

// hasPlainMap reports whether isPlainMap holds for t or for one of its fields, at any depth.
func (t *Type) hasPlainMap() bool {
	return t.isPlainMap() || slices.ContainsFunc(t.fields, func(f field) bool { return f.hasPlainMap() })
}

// entryType returns a struct type that holds an entry of the Go map type t.
func (t *Type) entryType() reflect.Type {
	return reflect.StructOf([]reflect.StructField{{Name: "Elem", Type: t.elem.goType}, {Name: "Key", Type: t.key.goType}})
}

// setEntry stores the current entry of iter in a variable of entryType.
func setEntry(entry reflect.Value, iter *reflect.MapIter) {
	entry.Field(copiedKey).SetIterKey(iter)
	entry.Field(copiedElem).SetIterValue(iter)
}

// The indexes of the fields of entryType. The element is first, so it has the entry's address, and an empty one needs no padding.
const copiedElem, copiedKey = 0, 1

// mapCopy is the part of a Frozen that holds a plain Go map.
type mapCopy struct {
	of    *Type
	entry reflect.Type
	// entries is the map itself until fill. It is then a slice of entry, in the order of an iteration, until it is written.
	entries reflect.Value
}

// fill copies the map in one pass. It allocates only once: a large allocation usually starts a garbage collection, and a second one
// would have to assist it.
//
// Reflection takes three times as long as a compiled loop, so the most common types of maps have one.
func (c *mapCopy) fill() {
	switch m := c.entries.Interface().(type) {
	case map[string]int:
		c.entries = entriesOf(m)
	case map[string]int64:
		c.entries = entriesOf(m)
	case map[string]string:
		c.entries = entriesOf(m)
	default:
		count, iter := c.entries.Len(), c.entries.MapRange()
		c.entries = reflect.MakeSlice(reflect.SliceOf(c.entry), count, count)
		for i := 0; iter.Next(); i++ {
			setEntry(c.entries.Index(i), iter)
		}
	}
}

// entriesOf returns a slice with the entries of m, in the layout of mapCopy.entry.
func entriesOf[E any](m map[string]E) reflect.Value {
	type entry struct {
		Elem E
		Key  string
	}
	entries := make([]entry, 0, len(m))
	for key, elem := range m {
		entries = append(entries, entry{elem, key})
	}
	return reflect.ValueOf(entries)
}

// write encodes the copy, and releases it.
func (c *mapCopy) write(e *encoder) {
	e.omitsZeros = true
	e.head(majorMap, uint64(c.entries.Len()))
	s := c.of.newSorter(e, c.entries, c.entry.Field(copiedKey).Offset)
	s.sort(s.items, 0)
	s.write(e, s.items)
	e.omitsZeros, c.entries = false, reflect.Value{}
}
