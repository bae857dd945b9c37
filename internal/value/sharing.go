package value

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unsafe"

	"github.com/connectraft/connect/internal/system/memory"
)

// An exact state preserves which pointers and Go maps are shared. Every occurrence is encoded in
// full, so a reader that skips notes gets copies. Each occurrence after the first has a note with the
// offset of the first in the encoded state, and links.go resolves those.
//
// The offsets are unknown while the Maps are on disk. Every occurrence of a shared reference, including
// the first, then has the same negative label instead; see Outline.Segments.
//
// Slices are always copied, because whether two still share an array depends on their capacities. A
// pointer into a slice or a struct would become a copy too, so it fails the encoding.

// sharing finds the shared references of one encoding.
//
// It stores addresses as integers. All targets existed together when the encoding started, or when
// the state was frozen, so their addresses are distinct even if some have been freed since.
type sharing struct {
	// isDeferred is set while a part of a frozen state is encoded in advance. The references are then
	// only added to marks, and encoder.appendEncoded visits them in the order of the output.
	isDeferred bool
	marks      []mark

	root    mark      // the state's own variable
	classes []tracker // by class.index
	// labels, if set, receives the label of each shared target. Once usesLabels is set, the notes have
	// those labels.
	labels     map[uintptr]int
	usesLabels bool
	counted    int64 // the contribution to memory.SnapshotBuffers
	prefetched byte  // see visitVariable
}

// mark is an occurrence of a pointer, slice or Go map.
type mark struct {
	of     *Type
	field  *field // see encoder.field
	target uintptr
	length int // 1 unless it is a slice
	offset int // position in the output; set only in sharing.marks
}

// encoded is a piece of a state that was encoded in advance, with its references. base is the offset
// that the first byte had then.
type encoded struct {
	bytes []byte
	marks []mark
	base  int
}

// tracker holds the targets of one class. A state without sharing needs no lookup except in seen.
type tracker struct {
	*class
	seen *bitmap
	// The first occurrence of each target is in recent, in offsets, or in both. scanned counts the
	// comparisons of all searches in recent.
	recent  list[occurrence]
	offsets map[uintptr]int
	scanned int

	// interior has the addresses at which a target would be part of a slice or a struct. pointers has
	// the targets of each checked field. Both are empty unless isHeld is set.
	interior *bitmap
	pointers map[*field]*bitmap
	// long has the ranges that would need more memory in interior. check adds their relevant parts to it.
	long list[extent]
}

type occurrence struct {
	target uintptr
	offset int
}

const (
	// scanFactor limits the comparisons for each element of tracker.recent. Beyond it, a hash table is
	// worth its memory.
	scanFactor = 8
	// offsetBytes estimates the memory of an entry of tracker.offsets.
	offsetBytes = 40
	// rangeBytes is the size of an element of tracker.long.
	rangeBytes = 16
)

// newSharing returns the sharing for the state at root, or nil unless the type is exact.
func (t *Type) newSharing(root unsafe.Pointer) *sharing {
	if !t.isExact {
		return nil
	}
	s := &sharing{root: mark{of: t.pointerToRoot, target: uintptr(root), length: 1}}
	for _, c := range t.classes {
		s.classes = append(s.classes, tracker{class: c, seen: newBitmap(), offsets: map[uintptr]int{},
			interior: newBitmap(), pointers: map[*field]*bitmap{}})
	}
	return s
}

// deferredSharing returns the sharing for a piece that is encoded in advance.
func deferredSharing(isExact bool) *sharing {
	if !isExact {
		return nil
	}
	return &sharing{isDeferred: true}
}

// marks returns the references that a deferred encoding has passed.
func (e *encoder) marks() []mark {
	if e.sharing == nil {
		return nil
	}
	return e.sharing.marks
}

// markOf describes a pointer, slice or Go map. The first word of each is the address of its target.
func (t *Type) markOf(at unsafe.Pointer, in *field) mark {
	m := mark{of: t, field: in, target: uintptr(*(*unsafe.Pointer)(at)), length: 1}
	if t.kind == kindSlice || t.kind == kindBytes {
		m.length = len(*(*[]byte)(at)) // all slices have the same header
	}
	return m
}

// visitVariable calls visit for a variable. It first loads a byte of the target, which the encoder needs
// next, so that the cache miss overlaps with the search.
func (e *encoder) visitVariable(t *Type, at unsafe.Pointer) {
	m := t.markOf(at, e.field)
	if m.target != 0 && m.length > 0 {
		e.sharing.prefetched = **(**byte)(at)
		e.visit(m)
	}
}

// visit must precede the encoding of a reference. It appends the note if the reference is shared.
func (e *encoder) visit(m mark) {
	s, offset := e.sharing, e.flushed+len(e.out)
	if s == nil {
		return
	}
	if s.isDeferred {
		m.offset = offset
		s.marks = append(s.marks, m)
		return
	}

	if note, isShared := s.add(m, offset); isShared {
		e.startNote()
		e.int(int64(note))
	}
}

// appendEncoded appends a piece as if it were encoded now.
func (e *encoder) appendEncoded(piece encoded) {
	from := 0
	for _, m := range piece.marks {
		to := m.offset - piece.base
		e.out, from = append(e.out, piece.bytes[from:to]...), to
		if e.field.isUnchecked() { // the piece may have been reached through another field
			m.field = e.field
		}
		e.visit(m)
	}
	e.out = append(e.out, piece.bytes[from:]...)
}

// add records a reference at an offset, and returns its note.
func (s *sharing) add(m mark, offset int) (note int, isShared bool) {
	if s.usesLabels {
		note, isShared = s.labels[m.target]
		return note, isShared && m.of.class != nil
	}
	s.addInterior(m)
	if m.of.class == nil {
		return 0, false
	}

	t := &s.classes[m.of.class.index]
	if t.isHeld && !m.field.isUnchecked() {
		targets := t.pointers[m.field]
		if targets == nil {
			targets = newBitmap()
			t.pointers[m.field] = targets
		}
		targets.add(m.target >> t.shift)
	}

	if wasSeen := t.seen.add(m.target >> t.shift); wasSeen {
		note, isShared = t.find(m.target)
	}
	if !isShared {
		addItem(&t.recent, occurrence{m.target, offset})
	} else if s.labels != nil {
		s.labels[m.target] = cmp.Or(s.labels[m.target], -1-len(s.labels))
	}
	return note, isShared
}

// addInterior records the memory of a slice or of a pointer's target.
func (s *sharing) addInterior(m mark) {
	if m.field.isUnchecked() {
		return
	}
	for _, c := range m.of.holds {
		end := m.target + uintptr(m.length)*m.of.elem.size
		t, first, last := &s.classes[c.index], m.target>>c.shift, (end-c.size)>>c.shift
		if last-first > 8*rangeBytes {
			addItem(&t.long, extent{first, last + 1})
		} else {
			t.interior.addRange(first, last)
		}
	}
}

// find returns the offset of a target's first occurrence. It searches backward, because most states
// share only a few targets, or share them within one element.
func (t *tracker) find(target uintptr) (offset int, isFound bool) {
	if t.scanned > scanFactor*t.recent.count {
		for i := range t.recent.count {
			t.offsets[itemAt(&t.recent, i).target] = itemAt(&t.recent, i).offset
		}
		t.recent, t.scanned = list[occurrence]{}, 0
	}
	if offset, isFound = t.offsets[target]; isFound {
		return offset, true
	}

	for distance := 1; distance <= t.recent.count; distance++ {
		t.scanned++
		if first := itemAt(&t.recent, t.recent.count-distance); first.target == target {
			if distance > scanFactor {
				t.offsets[target] = first.offset
			}
			return first.offset, true
		}
	}
	return 0, false
}

// check returns an error if a pointer refers to a part of a slice or of a struct. The whole state
// must have been visited. s may be nil.
func (s *sharing) check() error {
	if s == nil {
		return nil
	}
	s.addInterior(s.root)

	var fields []string
	for _, t := range s.classes {
		for i := range t.long.count {
			t.interior.addRangeNear(itemAt(&t.long, i).start, itemAt(&t.long, i).end-1, t.seen)
		}
		for f, targets := range t.pointers {
			if targets.intersects(t.interior) {
				fields = append(fields, f.String())
			}
		}
	}
	if len(fields) == 0 {
		return nil
	}
	slices.Sort(fields)
	return lossError(strings.Join(slices.Compact(fields), " and "), "has a pointer into a slice or a "+
		"struct of the state, which a restart would turn into a separate copy. Store an index or a key")
}

func lossError(field, problem string) error {
	return fmt.Errorf("value: %s %s, or tag the field `snapshot:\"unchecked\"` if no command depends "+
		"on the difference", field, problem)
}

// count updates memory.SnapshotBuffers. s may be nil.
func (s *sharing) count() {
	if s == nil {
		return
	}
	var bytes int64
	for _, t := range s.classes {
		chunks := len(t.seen.chunks) + len(t.interior.chunks)
		for _, targets := range t.pointers {
			chunks += len(targets.chunks)
		}
		bytes += int64(chunks)*int64(unsafe.Sizeof(chunk{})) + int64(len(t.offsets))*offsetBytes
		bytes += int64(t.recent.count)*int64(unsafe.Sizeof(occurrence{})) + int64(t.long.count)*rangeBytes
	}
	memory.SnapshotBuffers.Add(bytes - s.counted)
	s.counted = bytes
}

// release frees the trackers. s may be nil.
func (s *sharing) release() {
	if s != nil {
		s.classes = nil
		s.count()
	}
}
