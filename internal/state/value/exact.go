package value

import (
	"bytes"
	"math"
	"math/big"
	"net"
	"reflect"
	"unicode/utf8"
	"unsafe"
)

// Custom marshalers may not round-trip: a 4-byte net.IP is decoded with 16 bytes, a big.Float with 64 bits of precision, and an
// unnamed enum value as the default. A replica restored from a snapshot would then diverge. When Write detects such a mismatch,
// it uses one of two alternative encodings:
//
//   - The text as a byte string, if narrow restores the value. This is unambiguous: a text is otherwise written as a
//     byte string only if it is invalid UTF-8. Older binaries decode it as text.
//   - Otherwise tagExact and the value encoded without its marshaler. Older binaries reject this.
//
// Arguments and responses need neither, because every node decodes the same bytes.

// tagExact is the only CBOR tag in a state, apart from itemNote. It has no meaning outside of this package.
const tagExact = 6

var floatType = reflect.TypeFor[big.Float]()

// underlyingOf returns t, or the type that it wraps, without its marshalers. It returns nil unless that type is a boolean,
// number, string, byte slice or big.Float. Other structs are not compared, because fields such as caches need not round-trip.
func (b *builder) underlyingOf(t reflect.Type, path string) *Type {
	if t = wrapped(t); t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	underlying := &Type{goType: t, size: t.Size()}
	switch k := t.Kind(); {
	case t == floatType:
		underlying.kind = KindBinary
	case k >= reflect.Bool && k <= reflect.Float64 && k != reflect.Uintptr, k == reflect.String,
		k == reflect.Slice && t.Elem() == reflect.TypeFor[byte]():
		b.compose(underlying, t, path)
	default:
		return nil
	}
	return underlying
}

// underlyingAt returns the address of a variable's underlying value, or nil if it wraps a nil pointer.
func (t *Type) underlyingAt(at unsafe.Pointer) unsafe.Pointer {
	if wrapped(t.goType).Kind() == reflect.Pointer { // a wrapper's only field is at offset 0
		return *(*unsafe.Pointer)(at)
	}
	return at
}

// isSame reports whether two variables have equal underlying values.
func (t *Type) isSame(a, b unsafe.Pointer) bool {
	a, b = t.underlyingAt(a), t.underlyingAt(b)
	if a == nil || b == nil {
		return a == b
	}
	x, y := t.underlying.variable(a), t.underlying.variable(b)
	switch t.underlying.kind {
	case KindBinary:
		x, y := (*big.Float)(a), (*big.Float)(b)
		return x.Prec() == y.Prec() && x.Mode() == y.Mode() && x.Signbit() == y.Signbit() && x.Cmp(y) == 0
	case KindBytes:
		return bytes.Equal(x.Bytes(), y.Bytes())
	case KindFloat32, KindFloat64:
		return math.Float64bits(x.Float()) == math.Float64bits(y.Float())
	}
	return x.Equal(y)
}

// narrow adjusts a value decoded from text: it shortens an IP address to 4 bytes, and zeroes any other value.
func (t *Type) narrow(at unsafe.Pointer) {
	if underlying := t.underlyingAt(at); underlying != nil && t.underlying.kind == KindBytes {
		*(*[]byte)(underlying) = (*net.IP)(underlying).To4()
		return
	}
	t.variable(at).SetZero()
}

// encodeExact appends a value that did not round-trip. encoded is its marshaled form, and back points to the unmarshaled result.
func (t *Type) encodeExact(e *encoder, at, back unsafe.Pointer, encoded []byte) {
	if t.narrow(back); t.kind == KindText && utf8.Valid(encoded) && t.isSame(at, back) {
		e.bytes(encoded)
		return
	}
	underlying := t.underlyingAt(at)
	if underlying == nil {
		e.out = append(e.out, itemNull)
		return
	}
	e.head(majorTag, tagExact)
	if t.underlying.kind != KindBinary {
		t.underlying.encode(e, underlying)
		return
	}
	exact, err := (*big.Float)(underlying).GobEncode()
	if err != nil {
		e.fail(err)
	}
	e.bytes(exact)
}

// decodeExact reads tagExact and the value after it.
func (t *Type) decodeExact(d *decoder, at unsafe.Pointer) {
	if d.expect(majorTag, t) != tagExact {
		d.mismatch(t)
		return
	}
	t.variable(at).SetZero()
	underlying := address(Unwrap(t.variable(at)))
	if t.underlying.kind != KindBinary {
		t.underlying.decode(d, underlying)
	} else if err := (*big.Float)(underlying).GobDecode(d.next(d.expect(majorBytes, t))); err != nil {
		d.fail("a %v: %v", t.goType, err)
	}
}
