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

// Types with methods of their own are written by MarshalBinary or MarshalText, and read by the counterpart.

// marshal calls MarshalBinary or MarshalText, whichever the type is encoded with. A panic is an error like any other: an answer
// or a snapshot that cannot be written is no reason to stop the service.
func (t *Type) marshal(at unsafe.Pointer) (encoded []byte, err error) {
	defer t.survive(&err)
	if t.kind == kindBinary {
		return t.pointer(at).(encoding.BinaryMarshaler).MarshalBinary()
	}
	return t.pointer(at).(encoding.TextMarshaler).MarshalText()
}

// unmarshal is the inverse of marshal.
func (t *Type) unmarshal(at unsafe.Pointer, encoded []byte) (err error) {
	defer t.survive(&err)
	if t.kind == kindBinary {
		return t.pointer(at).(encoding.BinaryUnmarshaler).UnmarshalBinary(encoded)
	}
	return t.pointer(at).(encoding.TextUnmarshaler).UnmarshalText(encoded)
}

func (t *Type) survive(err *error) {
	if v := recover(); v != nil {
		*err = fmt.Errorf("a method of %v panicked: %v", t.goType, v)
	}
}

// blank is what the methods of a type make of its zero value.
type blank struct {
	encoded []byte // nil = they do not write it
	isOther bool   // what they read of that is not zero memory: they may have made a map. Never with a core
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

// encodeForeign appends what marshal writes. A state has to be readable: the log that made it is removed once it is in a
// snapshot, and then no node could start any more. So a zero value that the methods do not write is null there.
func (t *Type) encodeForeign(e *encoder, at unsafe.Pointer) {
	if e.isState && t.blank().encoded == nil && t.variable(at).IsZero() {
		e.out = append(e.out, itemNull)
		return
	}
	encoded, err := t.marshal(at)
	// A struct that is read into a new state may need what the program has set there.
	if err == nil && e.isState && (e.isShort || t.goType.Kind() != reflect.Struct || t.core != nil) {
		back := reflect.New(t.goType).Elem()
		switch err = t.read(address(back), encoded, true); {
		case err != nil:
			err = fmt.Errorf("value: a %v does not read %.64q, which it has written: %w", t.goType, encoded, err)
		case t.core != nil && !t.isSame(at, address(back)):
			t.encodeExact(e, at, address(back), encoded)
			return
		case e.isKey && wrapped(t.goType) == reflect.TypeFor[time.Time]() && !back.Equal(t.variable(at)):
			err = fmt.Errorf("value: the key %v of type %v would not be found after it is read: use a time in UTC", back, t.goType)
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
		encoded = d.take(d.expect(majorBytes, t))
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

// read reads what marshal has written. If it takesZero, the zero value comes back also if the methods do not read it, as that of
// an enum without a name for 0.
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
		*moment = withoutPlace(*moment)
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

// isNeverFound reports whether a type wraps a pointer to what its methods read. These make a new value each time, so a key that
// was read is equal to no other one.
func isNeverFound(t reflect.Type) bool {
	t = wrapped(t)
	return t.Kind() == reflect.Pointer && (hasBinary(t.Elem()) || hasText(t.Elem()))
}

// unwrap returns what a wrapper embeds. If that is a pointer to nothing, it makes the value: UnmarshalText of a *big.Int needs
// one.
func unwrap(v reflect.Value) reflect.Value {
	for isWrapper(v.Type()) {
		inner := v.Field(0)
		v = reflect.NewAt(inner.Type(), inner.Addr().UnsafePointer()).Elem() // which may be set, also if it is not exported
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

// withoutPlace returns a time that UnmarshalBinary has read with its offset from UTC alone. That method takes the zone of this
// machine if the offset fits it, and half a year later the time would have another offset on this node than on the others.
func withoutPlace(t time.Time) time.Time {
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

// decodeBlank reads a part that was omitted, into zero memory, as if it was there. The service may rely on what the methods
// make, and isZero takes their word for what is zero.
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
