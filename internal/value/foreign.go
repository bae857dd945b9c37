package value

import (
	"bytes"
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"time"
	"unicode/utf8"
	"unsafe"
)

// A foreign type has its own marshal methods: it is written by MarshalBinary or MarshalText, and read by the
// counterpart.

// marshal calls MarshalBinary or MarshalText, whichever the type is encoded with. A panic is an error like any other: an answer
// or a snapshot that cannot be written is no reason to stop the service.
func (t *Type) marshal(at unsafe.Pointer) (encoded []byte, err error) {
	defer t.recoverPanic(&err)
	if t.kind == kindBinary {
		return t.pointer(at).(encoding.BinaryMarshaler).MarshalBinary()
	}
	return t.pointer(at).(encoding.TextMarshaler).MarshalText()
}

// unmarshal is the inverse of marshal.
func (t *Type) unmarshal(at unsafe.Pointer, encoded []byte) (err error) {
	defer t.recoverPanic(&err)
	if t.kind == kindBinary {
		return t.pointer(at).(encoding.BinaryUnmarshaler).UnmarshalBinary(encoded)
	}
	return t.pointer(at).(encoding.TextUnmarshaler).UnmarshalText(encoded)
}

func (t *Type) recoverPanic(err *error) {
	if v := recover(); v != nil {
		*err = fmt.Errorf("a method of %v panicked: %v", t.goType, v)
	}
}

// blank describes how a foreign type's methods treat its zero value.
type blank struct {
	encoded []byte // the marshaled zero value; nil = marshaling it fails
	isOther bool   // unmarshaling it gives non-zero memory, such as an empty map; never set with a core
}

func (b *blank) is(encoded []byte) bool { return b.encoded != nil && bytes.Equal(b.encoded, encoded) }

func (t *Type) newBlank() *blank {
	encoded, err := t.marshal(address(reflect.New(t.goType).Elem()))
	if err != nil {
		return new(blank)
	}
	b, read := &blank{encoded: append([]byte{}, encoded...)}, reflect.New(t.goType).Elem()
	err = t.unmarshal(address(read), encoded)
	b.isOther = err == nil && !read.IsZero() && t.core == nil
	return b
}

// encodeForeign appends what marshal writes. A state must be readable: once it is in a snapshot its log is removed, and
// with an unreadable snapshot no node could start. So in a state, a zero value that the methods cannot marshal is
// written as null.
func (t *Type) encodeForeign(e *encoder, at unsafe.Pointer) {
	if e.isState && t.blank().encoded == nil && t.variable(at).IsZero() {
		e.out = append(e.out, itemNull)
		return
	}
	encoded, err := t.marshal(at)
	// Check the round trip. Skip structs that are restored in place: they may need fields that the new state sets.
	if err == nil && e.isState && (e.isShort || t.goType.Kind() != reflect.Struct || t.core != nil) {
		back := reflect.New(t.goType).Elem()
		switch err = t.read(address(back), encoded, true); {
		case err != nil:
			err = fmt.Errorf("value: a %v does not read %.64q, which it has written: %w", t.goType, encoded, err)
		case t.core != nil && !t.isSame(at, address(back)):
			t.encodeExact(e, at, address(back), encoded)
			return
		case e.isKey && wrapped(t.goType) == reflect.TypeFor[time.Time]() && !back.Equal(t.variable(at)):
			err = fmt.Errorf("value: the key %v of type %v changes when it is encoded and decoded: use a time in UTC", back, t.goType)
		}
	}
	if err != nil {
		e.fail(err)
	}
	if t.kind == kindBinary {
		e.bytes(encoded)
	} else {
		e.text(string(encoded))
	}
}

// decodeForeign reads what encodeForeign has written.
func (t *Type) decodeForeign(d *decoder, at unsafe.Pointer) {
	if d.fromService && d.isNull() {
		t.variable(at).SetZero()
		return
	}
	mayBeExact := d.isState && t.core != nil
	if mayBeExact && d.isNext(majorTag) {
		t.decodeExact(d, at)
		return
	}
	isNarrow := mayBeExact && t.kind == kindText && d.isNext(majorBytes)
	var encoded []byte
	if t.kind == kindBinary {
		encoded = d.next(d.expect(majorBytes, t))
	} else {
		encoded = []byte(d.string(t))
	}
	if d.err != nil {
		return
	}
	isNarrow = isNarrow && utf8.Valid(encoded)
	if d.err = t.read(at, encoded, d.fromService); d.err != nil && d.fromService {
		d.err = fmt.Errorf("%w: a %v: %w", ErrMalformed, t.goType, d.err)
	}
	if isNarrow {
		t.narrow(at)
	}
}

// read reads what marshal has written. With takesZero it restores the zero value even if the methods cannot read it, as
// for an enum without a name for 0.
func (t *Type) read(at unsafe.Pointer, encoded []byte, takesZero bool) error {
	if t.blank().is(encoded) {
		err := t.unmarshal(at, encoded)
		if err != nil && takesZero {
			t.variable(at).SetZero()
			return nil
		}
		return err
	}
	if !isWrapper(t.goType) {
		return t.unmarshal(at, encoded)
	}
	inner := unwrap(t.variable(at))
	err := t.unmarshal(at, encoded)
	if moment, ok := inner.Addr().Interface().(*time.Time); ok {
		*moment = withFixedZone(*moment)
	}
	return err
}

// isWrapper reports whether a type is a struct that has nothing but an embedded value, and most likely its methods.
func isWrapper(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() == 1 && t.Field(0).Anonymous
}

// wrapped returns the type that wrappers embed, or a type that is no wrapper itself.
func wrapped(t reflect.Type) reflect.Type {
	for isWrapper(t) {
		t = t.Field(0).Type
	}
	return t
}

// isNeverFound reports whether a type wraps a pointer to a foreign type. Unmarshaling allocates a new value each time,
// so a decoded map key would equal no other key.
func isNeverFound(t reflect.Type) bool {
	t = wrapped(t)
	return t.Kind() == reflect.Pointer && (hasBinary(t.Elem()) || hasText(t.Elem()))
}

// unwrap returns what a wrapper embeds. If that is a nil pointer, it allocates the value: UnmarshalText of a *big.Int
// needs one.
func unwrap(v reflect.Value) reflect.Value {
	for isWrapper(v.Type()) {
		inner := v.Field(0)
		v = reflect.NewAt(inner.Type(), inner.Addr().UnsafePointer()).Elem() // settable even if the field is unexported
		if v.Kind() != reflect.Pointer {
			continue
		}
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return v.Elem()
	}
	return v
}

// withFixedZone replaces the local time zone by a fixed offset. Time.UnmarshalBinary picks this machine's zone if the
// offset matches, and after a daylight saving change the time would have a different offset here than on other nodes.
func withFixedZone(t time.Time) time.Time {
	if place := t.Location(); place != time.Local || place == time.UTC {
		return t
	}
	_, offset := t.Zone()
	return t.In(time.FixedZone("", offset))
}

// findBlank reports whether decodeBlank may have something to do.
func (t *Type) findBlank() bool {
	switch t.kind {
	case kindBinary, kindText:
		return true
	case kindArray:
		return t.elem.findBlank()
	case kindStruct:
		return slices.ContainsFunc(t.fields, func(f field) bool { return f.findBlank() })
	}
	return false
}

// decodeBlank initializes an omitted part as if its zero value had been unmarshaled. The service may rely on what the
// methods set up, and isZero omits any value that marshals like the zero value.
func (t *Type) decodeBlank(at unsafe.Pointer) {
	switch {
	case !t.hasBlank:
	case t.kind == kindStruct:
		for i := range t.fields {
			t.fields[i].decodeBlank(unsafe.Add(at, t.fields[i].offset))
		}
	case t.kind == kindArray:
		for i := range t.goType.Len() {
			t.elem.decodeBlank(unsafe.Add(at, uintptr(i)*t.elem.size))
		}
	case t.blank().isOther:
		_ = t.unmarshal(at, bytes.Clone(t.blank().encoded)) // it has worked before
	}
}
