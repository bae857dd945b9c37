package value

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"reflect"
	"time"
	"unsafe"
)

// A struct's marshaler may round, omit a field, or drop the rules of a zone. If the struct has only
// exported, plain fields, an exact state then adds a note: a u32 that identifies the names and types
// of the fields, followed by their encoding.
//
// A program may change such a struct freely, as long as its unmarshaler reads the old output. So after
// a change, the note applies only if the resulting value marshals like the one that was unmarshaled.

// signatureBytes is the size of fieldsForm.signature in a note.
const signatureBytes = 4

// fieldsForm encodes a struct without its own marshaler.
type fieldsForm struct {
	*Type
	signature []byte
	// since is the first encoding that has the note.
	since Notes
	// isPreset is set if the constructor initializes a value that is restored in place. Unmarshaling
	// into a zero value then does not show what a restore would do.
	isPreset bool
}

// fieldsFormOf returns nil unless t is a struct of plain data.
func fieldsFormOf(t reflect.Type, path string) *fieldsForm {
	if t.Kind() != reflect.Struct || t.Size() == 0 || !isPlainData(t, AllNotes) {
		return nil
	}
	b, form := builder{known: map[reflect.Type]*Type{}}, &Type{goType: t, size: t.Size()}
	if t.ConvertibleTo(timeType) {
		form.kind = KindTime
	} else if b.compose(form, t, path); len(b.errs) > 0 {
		return nil
	}

	sum := Form(t)
	for f := range t.Fields() {
		sum = Mix(sum, BytesSum([]byte(f.Name)))
	}
	since := AllNotes
	if isPlainData(t, FirstNotes) {
		since = FirstNotes
	}
	return &fieldsForm{Type: form, signature: binary.BigEndian.AppendUint32(nil, uint32(sum)), since: since}
}

var timeType = reflect.TypeFor[time.Time]()

// keepsFields reports whether e adds the note to the values of a marshaler that need it.
func (t *Type) keepsFields(e *encoder) bool {
	return t.fieldsForm != nil && e.notes >= t.fieldsForm.since
}

// isPlainData reports whether t consists of booleans, numbers, strings and times in exported fields.
// With AllNotes, times include the types that are defined as one, such as type Day time.Time.
func isPlainData(t reflect.Type, notes Notes) bool {
	switch {
	case t.Kind() == reflect.Array:
		return isPlainData(t.Elem(), notes)
	case t.Kind() != reflect.Struct:
		return t.Kind() <= reflect.Float64 || t.Kind() == reflect.String
	}
	for f := range t.Fields() {
		if isStored := f.Name != "_"; isStored && (!f.IsExported() || !isPlainData(f.Type, notes)) {
			return t == timeType || notes == AllNotes && t.ConvertibleTo(timeType)
		}
	}
	return true
}

// noteFields appends the note of a struct, unless it equals back, the result of unmarshaling its
// output. back is invalid if that result is unknown.
func (t *Type) noteFields(e *encoder, at unsafe.Pointer, back reflect.Value) {
	if back.IsValid() && (t.fieldsForm.hasSameBytes(at, address(back)) || back.Equal(t.variable(at))) {
		return
	}
	isWrappedTime := wrapped(t.goType) == timeType
	if isWrappedTime && (*time.Time)(at).Location() == time.Local { // keeps only its offset
		return
	}

	fields, err := t.fieldsForm.encodeNote(e, at)
	if err != nil {
		e.lose(fmt.Errorf("has a %v that its marshal method does not preserve, and whose fields "+
			"cannot be stored (%w). Store a valid value", t.goType, err))
		return
	}
	if back.IsValid() { // NaNs and the locations of one zone need not be equal in memory
		if read, _ := t.fieldsForm.encodeNote(e, address(back)); bytes.Equal(read, fields) {
			return
		}
	}
	e.startNote()
	e.bytes(fields)
}

// hasSameBytes is a fast test for equal structs. It may return false if they are equal too.
func (f *fieldsForm) hasSameBytes(a, b unsafe.Pointer) bool {
	bytesOf := func(at unsafe.Pointer, of *field) string {
		if of.kind == KindString {
			return *(*string)(unsafe.Add(at, of.offset))
		}
		return unsafe.String((*byte)(unsafe.Add(at, of.offset)), of.size)
	}
	for i := range f.fields {
		if bytesOf(a, &f.fields[i]) != bytesOf(b, &f.fields[i]) {
			return false
		}
	}
	return f.kind == KindStruct
}

// noteFieldsInPlace is like noteFields, for a struct that is restored in place. See also [ReadBack].
func (t *Type) noteFieldsInPlace(e *encoder, at unsafe.Pointer, encoded []byte) {
	back := reflect.New(t.goType).Elem()
	mayRead := !t.fieldsForm.isPreset && !e.field.isUnchecked()
	if !mayRead || t.read(address(back), bytes.Clone(encoded), true) != nil {
		back = reflect.Value{}
	}
	t.noteFields(e, at, back)
}

func (f *fieldsForm) encodeNote(outer *encoder, at unsafe.Pointer) ([]byte, error) {
	e := encoder{out: bytes.Clone(f.signature), isState: true, notes: outer.notes, omitsZeros: true}
	e.sharing, e.field = outer.sharing, outer.field
	if f.kind == KindTime { // UTC in place of time.Local could change what the marshaler writes
		at = unsafe.Pointer(new(withFixedZone(*(*time.Time)(at))))
	}
	f.encode(&e, at)
	return e.out, e.err
}

// restoreFields applies a note to a value that has just been unmarshaled.
func (t *Type) restoreFields(d *decoder, at unsafe.Pointer, note []byte) {
	if d.err != nil || t.fieldsForm == nil || len(note) < signatureBytes {
		return
	}
	exact := reflect.New(t.goType).Elem()
	err := t.fieldsForm.ParseElement(note[signatureBytes:], exact)

	if isChanged := !bytes.HasPrefix(note, t.fieldsForm.signature); isChanged {
		got, _ := t.marshal(address(exact))
		want, _ := t.marshal(at)
		if err != nil || !bytes.Equal(got, want) {
			return
		}
	}
	d.err = err
	t.variable(at).Set(exact)
}
