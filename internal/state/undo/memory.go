// Package undo saves the memory that a handler can reach, and restores it in place if the handler fails.
//
// The handler works on the original values, so a successful one behaves exactly as it does without this package. Restoring in place
// also repairs every alias of a value.
package undo

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"unsafe"
)

// retainedMax limits the number of records whose capacity is kept between handlers.
const retainedMax = 64

// smallBytes limits the copies of SaveSmall.
const smallBytes = 256 << 10

// Truncate empties a list of records, and releases it if it is large.
func Truncate[T any](records []T) []T {
	if clear(records); cap(records) > retainedMax {
		return nil
	}
	return records[:0]
}

// Memory holds shallow copies of blocks of memory. It is not safe for concurrent use.
type Memory struct {
	// Bytes is the approximate size of the copies, and Values is the number of calls of Save that they belong to.
	Bytes, Values int

	images []image
	// seen indexes images once a linear search would be slow.
	seen map[block]bool
	// last describes the last call of Save, and its field hits counts all lookups that have found a block.
	last Saved
	// monitored holds the copies that Monitor has made.
	monitored map[block]image
	// skips, if set, is called before a block is copied. It can exclude that block and its references.
	skips func(r *reference, variable unsafe.Pointer, b block) bool
	// origin is image.origin for the next copies.
	origin uintptr
}

// Saved identifies the copies that one call of Save has made.
type Saved struct{ start, end, hits int }

// block is the target of a pointer, the elements of a slice, or a Go map.
type block struct {
	at    unsafe.Pointer
	count int // -1 for a Go map
	elem  *Layout
}

type image struct {
	block
	live, saved reflect.Value
	// origin is the offset of the field through which saveField has reached the block.
	origin uintptr
}

// Save copies everything that the variable at refers to, except blocks that are already saved.
func (m *Memory) Save(l *Layout, at unsafe.Pointer) {
	m.last.start = len(m.images)
	m.save(l, at)
	m.last.end = len(m.images)
	m.Values += min(m.last.end-m.last.start, 1)
}

// SaveSmall is like Save, but has a bounded cost. It reports whether it has copied everything,
// which excludes Go maps.
func (m *Memory) SaveSmall(l *Layout, at unsafe.Pointer) (isComplete bool) {
	isComplete = true
	m.skips = func(_ *reference, _ unsafe.Pointer, b block) bool {
		fits := len(m.images) < retainedMax && m.Bytes+b.count*int(b.elem.size) <= smallBytes
		isComplete = isComplete && fits && b.count > 0
		return !isComplete
	}
	m.save(l, at)
	return isComplete
}

// Monitor lets Changes detect that what a variable refers to was modified before it was saved. It is for tests.
func (m *Memory) Monitor(l *Layout, at unsafe.Pointer) {
	var copies Memory
	copies.save(l, at)
	if slices.ContainsFunc(copies.images, func(i image) bool { return m.has(i.block) }) {
		return // the value is saved, so any other block is new
	}
	if m.monitored == nil {
		m.monitored = map[block]image{}
	}
	for _, i := range copies.images {
		if _, ok := m.monitored[i.block]; !ok {
			m.monitored[i.block] = i
		}
	}
}

// Changes counts the saved blocks that have changed, and reports whether Restore would miss a change to a monitored one.
func (m *Memory) Changes() (count int, isMissed bool) {
	for _, i := range m.images {
		if i.isChanged() {
			count++
		}
	}
	return count, m.monitored != nil && slices.ContainsFunc(slices.Collect(maps.Values(m.monitored)), image.isChanged)
}

// LastSaved identifies the last call of Save.
func (m *Memory) LastSaved() Saved { return m.last }

// Release discards the copies of a call of Save, for a value that the handler will not modify without another call. They remain if the
// value has changed, or if a later call may rely on them.
func (m *Memory) Release(s Saved) {
	images := m.images[s.start:s.end]
	if m.last.hits != s.hits || slices.ContainsFunc(images, image.isChanged) {
		return
	}
	for _, i := range images {
		delete(m.seen, i.block)
		m.Bytes -= i.bytes()
	}
	m.Values -= min(len(images), 1)
	m.images = slices.Delete(m.images, s.start, s.end)
}

func (m *Memory) save(l *Layout, at unsafe.Pointer) {
	for i := range l.references {
		m.saveReference(&l.references[i], unsafe.Add(at, l.references[i].offset))
	}
}

// saveField saves a reference of the variable at, and records it as the origin of the copies.
func (m *Memory) saveField(r *reference, at unsafe.Pointer) {
	m.origin = r.offset
	m.saveReference(r, unsafe.Add(at, r.offset))
}

func (m *Memory) saveReference(r *reference, variable unsafe.Pointer) {
	b := block{*(*unsafe.Pointer)(variable), 1, r.elem}
	switch r.kind {
	case reflect.Slice:
		b.count = len(*(*[]struct{})(variable))
	case reflect.Map:
		b.count = -1
	}
	if b.at == nil || b.count == 0 {
		return
	}
	if m.has(b) {
		m.last.hits++
		return
	}
	if m.skips != nil && m.skips(r, variable, b) {
		return
	}

	m.copyBlock(r, variable, b)
	for n := 0; n < b.count && !b.elem.IsPlain(); n++ {
		m.save(b.elem, unsafe.Add(b.at, uintptr(n)*b.elem.size))
	}
}

// copyBlock reuses the memory that Checkpoint.Reset has left after the end of images, if that fits.
func (m *Memory) copyBlock(r *reference, variable unsafe.Pointer, b block) {
	var saved reflect.Value
	if spare := m.images[len(m.images):cap(m.images)]; len(spare) > 0 {
		saved = spare[0].saved
	}
	hasType := saved.IsValid() && saved.Type() == r.of

	switch r.kind {
	case reflect.Map:
		m.saveMap(b, reflect.ValueOf(reflect.NewAt(r.of, variable).Elem().Interface()))
		return
	case reflect.Slice:
		if !hasType || saved.Len() < b.count {
			saved = reflect.MakeSlice(r.of, b.count, b.count)
		}
		reflect.Copy(saved, reflect.NewAt(r.of, variable).Elem())
	default:
		if !hasType {
			saved = reflect.New(b.elem.of)
		}
		saved.Elem().Set(reflect.NewAt(b.elem.of, b.at).Elem())
	}
	m.add(image{block: b, saved: saved})
}

func (m *Memory) saveMap(b block, live reflect.Value) {
	saved := reflect.MakeMapWithSize(live.Type(), live.Len())
	m.add(image{block: b, live: live, saved: saved})
	key, elem := reflect.New(live.Type().Key()).Elem(), reflect.New(b.elem.of)
	for it := live.MapRange(); it.Next(); {
		key.SetIterKey(it)
		elem.Elem().SetIterValue(it)
		saved.SetMapIndex(key, elem.Elem())
		m.save(b.elem, elem.UnsafePointer())
	}
	m.Bytes += image{block: b, saved: saved}.bytes() // the copy was empty when it was added
}

func (m *Memory) has(b block) bool {
	if m.seen != nil {
		return m.seen[b]
	}
	return slices.ContainsFunc(m.images, func(i image) bool { return i.block == b })
}

func (m *Memory) add(i image) {
	if earlier, ok := m.monitored[i.block]; ok && !earlier.isChanged() {
		delete(m.monitored, i.block) // the block is saved in time
	}
	m.Bytes += i.bytes()
	i.origin = m.origin
	m.images = append(m.images, i)
	if len(m.images) == retainedMax && m.seen == nil {
		m.seen = map[block]bool{}
		for _, i := range m.images {
			m.seen[i.block] = true
		}
	} else if m.seen != nil {
		m.seen[i.block] = true
	}
}

// Restore writes the copies back, the oldest last, because blocks may overlap. It does not write to unchanged blocks: they may be
// constants that other groups are reading.
func (m *Memory) Restore() {
	for _, i := range slices.Backward(m.images) {
		i.restore()
	}
}

func (i image) restore() {
	switch {
	case !i.isChanged():
	case i.count < 0:
		i.live.Clear()
		for key, elem := range i.saved.Seq2() {
			i.live.SetMapIndex(key, elem)
		}
	default:
		reflect.Copy(reflect.SliceAt(i.elem.of, i.at, i.count), reflect.SliceAt(i.elem.of, i.saved.UnsafePointer(), i.count))
	}
}

func (i image) bytes() int {
	if i.count < 0 {
		return i.saved.Len() * int(i.saved.Type().Key().Size()+i.elem.size)
	}
	return i.count * int(i.elem.size)
}

// isChanged compares a block with its copy, but not the blocks that it refers to.
func (i image) isChanged() bool {
	if i.count >= 0 {
		return !isEqual(i.at, i.saved.UnsafePointer(), uintptr(i.count)*i.elem.size)
	}
	before, now := reflect.New(i.elem.of), reflect.New(i.elem.of)
	for key, elem := range i.saved.Seq2() {
		found := i.live.MapIndex(key)
		if !found.IsValid() {
			return true
		}
		before.Elem().Set(elem)
		now.Elem().Set(found)
		if !isEqual(before.UnsafePointer(), now.UnsafePointer(), i.elem.size) {
			return true
		}
	}
	return i.live.Len() != i.saved.Len()
}

func isEqual(a, b unsafe.Pointer, size uintptr) bool {
	return bytes.Equal(unsafe.Slice((*byte)(a), size), unsafe.Slice((*byte)(b), size))
}

// Reset discards the copies.
func (m *Memory) Reset() { *m = Memory{images: Truncate(m.images)} }
