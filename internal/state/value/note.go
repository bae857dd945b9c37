package value

import (
	"bytes"
	"unsafe"
)

// An exact state (see [Type.SetNotes]) adds a note to each value that the plain encoding would
// change. The result is itemNote and an array of two items: the note, and the plain encoding. The
// major type of a note gives its meaning:
//
//	integer         the pointer, Go map or Sorted map is shared; see sharing.go
//	text or array   the zone of a time; see zone.go
//	bytes           the fields of a struct whose marshaler loses data; see fieldsform.go
//	                or, for a pointer, the path to its target; see inner.go
//
// A reader that does not need a note skips it, for example because the field has another type now.
const itemNote = majorTag | 7

// Notes selects the notes of an encoding. A state with any is exact.
type Notes uint8

const (
	// NoNotes is the plain encoding.
	NoNotes Notes = iota
	// FirstNotes has the notes that release 0.14 can read.
	FirstNotes
	// AllNotes adds inner pointers, and the fields of types that are defined as a time.Time. It also
	// fails if a Sorted map among the state's fields shares its entries.
	AllNotes
)

// SetNotes selects the notes that Write, a Freezer and an Outline write. It requires exclusive access
// to the state, and does not affect open views. Decoding does not depend on it.
func (t *Type) SetNotes(notes Notes) { t.notes = notes }

// startNote must be followed by a note and its value.
func (e *encoder) startNote() { e.out = append(e.out, itemNote, majorArray|2) }

// lose reports data that even a note cannot preserve. That fails a snapshot, unless the field is
// unchecked. It never fails a row on disk, which every replica stores with the same loss.
func (e *encoder) lose(err error) {
	if e.sharing != nil && !e.field.isUnchecked() {
		e.fail(lossError(e.field.String(), err.Error()))
	}
}

// startNote consumes the bytes that precede a note, and reports whether there is one.
func (d *decoder) startNote() bool {
	if !d.isState || !d.hasNote() {
		return false
	}
	if head := d.next(2); d.err == nil && head[1] != majorArray|2 {
		d.fail("invalid note")
	}
	return true
}

func (d *decoder) hasNote() bool {
	return (d.at < len(d.buffer) || d.fill(1)) && d.buffer[d.at] == itemNote
}

// skipNote leaves the decoder at the plain encoding of the next value.
func (d *decoder) skipNote() {
	if d.startNote() {
		d.consume(nil)
	}
}

// decodeNoted decodes a value that has a note.
func (t *Type) decodeNoted(d *decoder, at unsafe.Pointer) {
	recorded := d.recording.size(d)
	d.startNote()

	switch {
	case d.isNext(majorUint) || d.isNext(majorNegative):
		first := int(d.int(t))
		d.recording.truncate(d, recorded) // a row on disk is a copy
		t.decodeShared(d, at, first)
	case d.isNext(majorBytes) && t.kind == KindPointer:
		t.decodeInner(d, at, bytes.Clone(d.stringBytes(t)))
	case d.isNext(majorBytes):
		fields := bytes.Clone(d.stringBytes(t))
		t.decode(d, at)
		t.restoreFields(d, at, fields)
	default:
		t.decodeZoned(d, at)
	}
}

// AppendWithoutNotes appends the plain encoding of a state, which does not depend on which constants
// a replica shares. It appends other data unchanged.
func AppendWithoutNotes(dst, state []byte) []byte {
	d, plain := decoder{buffer: state, isState: true}, new(bytes.Buffer)
	d.consume(plain)
	if d.err != nil || d.at != len(state) {
		return append(dst, state...)
	}
	return append(dst, plain.Bytes()...)
}
