package value

import (
	"bytes"
	"encoding"
	"fmt"
	"reflect"
	"time"
	"unicode/utf8"
	"unsafe"
)

// This file handles types with custom marshalers: MarshalBinary or MarshalText, and the matching Unmarshal method.

// marshal calls MarshalBinary or MarshalText. It returns panics as errors, because a failure to encode a response or a snapshot
// must not stop the service.
func (t *Type) marshal(at unsafe.Pointer) (encoded []byte, err error) {
	defer t.recoverPanic(&err)
	if t.kind == KindBinary {
		return t.pointer(at).(encoding.BinaryMarshaler).MarshalBinary()
	}
	return t.pointer(at).(encoding.TextMarshaler).MarshalText()
}

func (t *Type) unmarshal(at unsafe.Pointer, encoded []byte) (err error) {
	defer t.recoverPanic(&err)
	if t.kind == KindBinary {
		return t.pointer(at).(encoding.BinaryUnmarshaler).UnmarshalBinary(encoded)
	}
	return t.pointer(at).(encoding.TextUnmarshaler).UnmarshalText(encoded)
}

func (t *Type) recoverPanic(err *error) {
	if v := recover(); v != nil {
		*err = fmt.Errorf("a method of %v panicked: %v", t.goType, v)
	}
}

// zeroForm describes how a custom marshaler handles the zero value.
type zeroForm struct {
	encoded   []byte // the marshaled zero value; nil if marshaling fails
	needsInit bool   // unmarshaling yields nonzero memory, such as an empty map; false if Type.underlying is set
}

func (b *zeroForm) is(encoded []byte) bool {
	return b.encoded != nil && bytes.Equal(b.encoded, encoded)
}

func (t *Type) newZeroForm() *zeroForm {
	encoded, err := t.marshal(address(reflect.New(t.goType).Elem()))
	if err != nil {
		return new(zeroForm)
	}
	b, read := &zeroForm{encoded: append([]byte{}, encoded...)}, reflect.New(t.goType).Elem()
	err = t.unmarshal(address(read), encoded)
	b.needsInit = err == nil && !read.IsZero() && t.underlying == nil
	return b
}

// encodeCustom appends the marshaler's output. For a state, it also verifies that the output can be decoded: the log is compacted
// after a snapshot, so an unreadable snapshot would prevent every node from starting. A zero value in a state is encoded as null
// if it cannot be marshaled.
func (t *Type) encodeCustom(e *encoder, at unsafe.Pointer) {
	if e.isState && t.zeroForm().encoded == nil && t.variable(at).IsZero() {
		e.out = append(e.out, itemNull)
		return
	}
	encoded, err := t.marshal(at)
	keepsFields := err == nil && t.keepsFields(e)
	if err == nil && e.isState && (e.omitsZeros || !t.isReadInPlace()) {
		back := reflect.New(t.goType).Elem()
		switch err = t.read(address(back), encoded, true); {
		case err != nil:
			err = t.unloadableError(e.field.String(), encoded, err)
		case t.underlying != nil && !t.isSame(at, address(back)):
			t.encodeExact(e, at, address(back), encoded)
			return
		case e.isKey && wrapped(t.goType) == reflect.TypeFor[time.Time]() && !back.Equal(t.variable(at)):
			err = fmt.Errorf("value: the key %v of type %v changes when it is encoded and decoded: use a time in UTC", back, t.goType)
		case keepsFields:
			t.noteFields(e, at, back)
		}
	} else if keepsFields {
		t.noteFieldsInPlace(e, at, encoded)
	}
	if err != nil {
		e.fail(err)
	}
	if t.kind == KindBinary {
		e.bytes(encoded)
	} else {
		e.text(string(encoded))
	}
}

// isReadInPlace reports whether the unmarshaler may depend on fields that the constructor sets, if the value is inline in the state.
// [ReadBack] checks such values.
func (t *Type) isReadInPlace() bool { return t.goType.Kind() == reflect.Struct && t.underlying == nil }

func (t *Type) decodeCustom(d *decoder, at unsafe.Pointer) {
	if d.fromService && d.isNull() {
		t.variable(at).SetZero()
		return
	}
	mayBeExact := d.isState && t.underlying != nil
	if mayBeExact && d.isNext(majorTag) {
		t.decodeExact(d, at)
		return
	}
	isNarrow := mayBeExact && t.kind == KindText && d.isNext(majorBytes)
	var encoded []byte
	if t.kind == KindBinary {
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

// Unmarshal decodes v, which must be addressable, with the method by which the type is stored, or
// with UnmarshalText if isText is set. It returns a panic as an error.
func (t *Type) Unmarshal(encoded []byte, v reflect.Value, isText bool) error {
	if isText && t.kind != KindText {
		t = new(*t) // only a client's form uses the text method
		t.kind = KindText
	}
	return t.read(address(v), encoded, false)
}

// read unmarshals a value. With allowZero, it restores the zero value even if the unmarshaler rejects it, as for an enum without
// a name for 0.
func (t *Type) read(at unsafe.Pointer, encoded []byte, allowZero bool) error {
	if t.zeroForm().is(encoded) {
		err := t.unmarshal(at, encoded)
		if err != nil && allowZero {
			t.variable(at).SetZero()
			return nil
		}
		return err
	}
	if !isWrapper(t.goType) {
		return t.unmarshal(at, encoded)
	}
	inner := Unwrap(t.variable(at))
	err := t.unmarshal(at, encoded)
	if instant, ok := inner.Addr().Interface().(*time.Time); ok {
		*instant = withFixedZone(*instant)
	}
	return err
}

// isWrapper reports whether t is a struct whose only field is embedded, and which therefore probably inherits its marshalers.
func isWrapper(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() == 1 && t.Field(0).Anonymous
}

// wrapped strips all wrapper structs from t.
func wrapped(t reflect.Type) reflect.Type {
	for isWrapper(t) {
		t = t.Field(0).Type
	}
	return t
}

// WrapsMarshalerPointer reports whether t wraps a pointer to a type with a custom marshaler. Unmarshaling allocates a new value
// each time, so a decoded map key of this type would never equal another key.
func WrapsMarshalerPointer(t reflect.Type) bool {
	t = wrapped(t)
	return t.Kind() == reflect.Pointer && (hasBinary(t.Elem()) || HasText(t.Elem()))
}

// Unwrap returns the value embedded in a wrapper. It allocates nil pointers, because methods such as big.Int.UnmarshalText need a
// receiver.
func Unwrap(v reflect.Value) reflect.Value {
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
	if location := t.Location(); location != time.Local || location == time.UTC {
		return t
	}
	_, offset := t.Zone()
	return t.In(time.FixedZone("", offset))
}

// isCustom reports whether the type is stored by its own marshal methods.
func (t *Type) isCustom() bool { return t.kind == KindBinary || t.kind == KindText }

// decodeOmitted initializes an omitted field as if its zero value had been unmarshaled. The service may rely on the unmarshaler's
// initialization, and the encoder omits any value that marshals like the zero value.
func (t *Type) decodeOmitted(at unsafe.Pointer) {
	switch {
	case !t.hasInlineCustom:
	case t.kind == KindStruct:
		for i := range t.fields {
			t.fields[i].decodeOmitted(unsafe.Add(at, t.fields[i].offset))
		}
	case t.kind == KindArray:
		for i := range t.goType.Len() {
			t.elem.decodeOmitted(unsafe.Add(at, uintptr(i)*t.elem.size))
		}
	case t.zeroForm().needsInit:
		_ = t.unmarshal(at, bytes.Clone(t.zeroForm().encoded)) // this succeeded in newZeroForm
	}
}
