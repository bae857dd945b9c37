package value

import (
	"fmt"
	"slices"
	"unsafe"

	"github.com/connectraft/connect/internal/system/memory"
)

// An exact state preserves which pointers, Go maps and nested Sorted maps are shared. A first pass
// finds the targets that occur more than once (scan.go). The encoding then gives each occurrence of
// such a target a note with the same label, which is a negative number, and links.go resolves those.
// Every occurrence is encoded in full, so a reader that skips notes gets copies.
//
// Slices are always copied, because whether two still share an array depends on their capacities. A
// pointer into a slice or into another struct would become a copy too, so it fails the encoding. For
// a pointer into its own struct, see inner.go.

// sharing finds the shared references of one encoding. It needs a few bits for each target, and a
// label for each shared one.
//
// It stores addresses as integers. All targets existed together when the encoding started, or when
// the state was frozen, so their addresses are distinct even if some have been freed since.
type sharing struct {
	pass pass
	// marks is used only by passDeferred.
	marks []mark

	root    mark      // the state's own variable
	classes []tracker // by class.index
	// maps holds the Sorted maps among the state's fields, if other variables must not share them.
	maps []mark

	references int   // counts the references that have a class, in the current pass
	labels     int32 // counts the labels
	counted    int64 // the contribution to memory.SnapshotBuffers
}

// pass selects what a sharing does with a reference.
type pass uint8

const (
	// passScan records the target.
	passScan pass = iota
	// passEncode labels a shared target, and checks that no pointer refers to a part of it.
	passEncode
	// passDeferred is for a part of a frozen state that is encoded in advance. It only adds to
	// marks, which encoder.appendEncoded visits in the other passes.
	passDeferred
)

// mark is an occurrence of a pointer, slice, Go map or Sorted map.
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

// tracker holds the targets of one class.
type tracker struct {
	*class
	seen, shared *bitmap
	// byField has the targets of each checked field. It is empty unless isHeld is set.
	byField []fieldTargets
}

type fieldTargets struct {
	field   *field
	targets *bitmap
}

// unlabeledMax is the number of references after which a state gets a label, even if it shares
// nothing. The label shows the decoder that the state has no offsets; see links.targets.
const unlabeledMax = 4096

// newSharing returns the sharing for a state, or nil unless its type is exact.
func (o *Outline) newSharing() *sharing {
	if o.state.notes == NoNotes {
		return nil
	}

	s := &sharing{root: mark{of: o.state.pointerToRoot, target: uintptr(o.root), length: 1}}
	for _, c := range o.state.classes {
		s.classes = append(s.classes, tracker{class: c, seen: newBitmap(), shared: newBitmap()})
	}
	for _, f := range o.Maps {
		if o.state.notes == AllNotes && !f.field.isUnchecked() {
			s.maps = append(s.maps, f.of.markOf(f.at, f.field))
		}
	}
	return s
}

// deferredSharing returns the sharing for a piece that is encoded in advance.
func deferredSharing(notes Notes) *sharing {
	if notes == NoNotes {
		return nil
	}
	return &sharing{pass: passDeferred}
}

// marks returns the references that a deferred encoding has passed.
func (e *encoder) marks() []mark {
	if e.sharing == nil {
		return nil
	}
	return e.sharing.marks
}

// markOf describes a pointer, slice, Go map or Sorted map.
func (t *Type) markOf(at unsafe.Pointer, in *field) mark {
	m := mark{of: t, field: in, target: uintptr(*t.target(at)), length: 1}
	if t.isSlice {
		m.length = len(*(*[]byte)(at)) // all slices have the same header
	}
	return m
}

// visitVariable must precede the encoding of a variable whose type has a class, or holds one.
func (e *encoder) visitVariable(t *Type, at unsafe.Pointer) {
	m := t.markOf(at, e.field)
	switch {
	case m.target == 0 || m.length == 0:
	case e.isInner(t, at):
		e.noteInner(t, at)
	case e.sharing == nil:
	case t.kind == KindSorted && (e.owner.isFieldOfState(at) || t.isEmpty(at, e)):
	default:
		e.visit(m)
	}
}

// visit must precede the encoding of a reference. It appends the note if the reference is shared.
func (e *encoder) visit(m mark) {
	switch s := e.sharing; {
	case s == nil:
	case s.pass == passDeferred:
		m.offset = e.flushed + len(e.out)
		s.marks = append(s.marks, m)
	case s.pass == passScan:
		s.add(m)
	default:
		e.fail(s.checkInterior(m))
		if label := s.labelOf(m); label != 0 {
			e.startNote()
			e.int(int64(label))
		}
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

// add records a reference in the first pass.
func (s *sharing) add(m mark) {
	if m.of.class == nil {
		return
	}

	t := &s.classes[m.of.class.index]
	if t.isHeld && !m.field.isUnchecked() {
		t.targetsOf(m.field).add(m.target >> t.shift)
	}
	if wasSeen := t.seen.add(m.target >> t.shift); wasSeen {
		t.shared.add(m.target >> t.shift)
	}
	if s.references++; s.references%chunkBits == 0 {
		s.count()
	}
}

func (t *tracker) targetsOf(f *field) *bitmap {
	i := slices.IndexFunc(t.byField, func(known fieldTargets) bool { return known.field == f })
	if i < 0 {
		i, t.byField = len(t.byField), append(t.byField, fieldTargets{f, newBitmap()})
	}
	return t.byField[i].targets
}

// endScan starts the second pass.
func (s *sharing) endScan() error {
	s.pass, s.references = passEncode, 0
	for _, m := range s.maps {
		if f, isShared := s.classes[m.of.class.index].findField(m.target, m.target); isShared {
			return lossError(f.String(), fmt.Sprintf("is a copy of %v, and a restart would separate "+
				"the two. Copy the entries into a new Map instead", m.field))
		}
	}
	return s.checkInterior(s.root)
}

// labelOf returns the label of a reference, or 0. Labels count down in the order of the output, so
// they do not depend on addresses.
func (s *sharing) labelOf(m mark) int32 {
	if m.of.class == nil {
		return 0
	}
	s.references++

	t := &s.classes[m.of.class.index]
	label := t.shared.slot(m.target >> t.shift)
	if label == nil && s.references == unlabeledMax && s.labels == 0 {
		label = new(int32)
	}
	if label == nil {
		return 0
	}

	if *label == 0 {
		s.labels++
		*label = -s.labels
	}
	return *label
}

// checkInterior returns an error if a pointer refers to a part of a slice or of a pointer's target.
func (s *sharing) checkInterior(m mark) error {
	if m.field.isUnchecked() {
		return nil
	}
	for _, c := range m.of.holds {
		end := m.target + uintptr(m.length)*m.of.stride
		if f, isFound := s.classes[c.index].findField(m.target-c.size+c.step, end-c.step); isFound {
			return lossError(f.String(), "has a pointer into a slice or a struct of the state, which a "+
				"restart would turn into a separate copy. Store an index or a key")
		}
	}
	return nil
}

// findField returns a checked field with a target at an address from first to last, inclusive.
func (t *tracker) findField(first, last uintptr) (f *field, isFound bool) {
	first, last = first>>t.shift, last>>t.shift
	if !t.seen.hasAny(first, last) {
		return nil, false
	}
	for _, known := range t.byField {
		if known.targets.hasAny(first, last) {
			return known.field, true
		}
	}
	return nil, false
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
		bytes += t.seen.bytes + t.shared.bytes
		for _, known := range t.byField {
			bytes += known.targets.bytes
		}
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
