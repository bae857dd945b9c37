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

// A type's marshal methods may not round-trip: a net.IP of 4 bytes comes back with 16, a big.Float with a precision of
// 64 bits, an enum without a name as its default. A node that has read a snapshot would then differ from the others. So
// where Write can compare the two values, and they differ, it uses one of two other forms:
//
//   - The text as a byte string, if narrow restores the value. This is unambiguous: a text is otherwise written as a
//     byte string only if it is invalid UTF-8. Older programs read it as the text.
//   - Otherwise tagExact and the value without its methods. Older programs refuse that.
//
// Arguments and answers need neither: every node reads the same bytes into the same value.

// tagExact is the only CBOR tag in a state. It has no meaning outside of this package.
const tagExact = 6

var floatType = reflect.TypeFor[big.Float]()

// coreOf returns the type without methods that a type is or wraps, if its values can be compared: a boolean, a number,
// a string, bytes or a big.Float. Otherwise it returns nil. Structs are not compared, because they may have parts such
// as caches that need not round-trip.
func (b *builder) coreOf(t reflect.Type, path string) *Type {
	if t = wrapped(t); t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	core := &Type{goType: t, size: t.Size()}
	switch k := t.Kind(); {
	case t == floatType:
		core.kind = kindBinary
	case k >= reflect.Bool && k <= reflect.Float64 && k != reflect.Uintptr, k == reflect.String,
		k == reflect.Slice && t.Elem() == reflect.TypeFor[byte]():
		b.compose(core, t, path)
	default:
		return nil
	}
	return core
}

// coreAt returns the address of the core of a variable, or nil if it wraps a nil pointer.
func (t *Type) coreAt(at unsafe.Pointer) unsafe.Pointer {
	if wrapped(t.goType).Kind() == reflect.Pointer { // the only field begins where its struct does
		return *(*unsafe.Pointer)(at)
	}
	return at
}

// isSame reports whether two variables of a type with a core have the same value.
func (t *Type) isSame(a, b unsafe.Pointer) bool {
	a, b = t.coreAt(a), t.coreAt(b)
	if a == nil || b == nil {
		return a == b
	}
	x, y := t.core.variable(a), t.core.variable(b)
	switch t.core.kind {
	case kindBinary:
		x, y := (*big.Float)(a), (*big.Float)(b)
		return x.Prec() == y.Prec() && x.Mode() == y.Mode() && x.Signbit() == y.Signbit() && x.Cmp(y) == 0
	case kindBytes:
		return bytes.Equal(x.Bytes(), y.Bytes())
	case kindFloat32, kindFloat64:
		return math.Float64bits(x.Float()) == math.Float64bits(y.Float())
	}
	return x.Equal(y)
}

// narrow changes a value that was read from a text: an address gets 4 bytes, and anything else becomes zero.
func (t *Type) narrow(at unsafe.Pointer) {
	if core := t.coreAt(at); core != nil && t.core.kind == kindBytes {
		*(*[]byte)(core) = (*net.IP)(core).To4()
		return
	}
	t.variable(at).SetZero()
}

// encodeExact appends a value that did not round-trip: its methods wrote encoded, and read that as the different value
// at back.
func (t *Type) encodeExact(e *encoder, at, back unsafe.Pointer, encoded []byte) {
	if t.narrow(back); t.kind == kindText && utf8.Valid(encoded) && t.isSame(at, back) {
		e.bytes(encoded)
		return
	}
	core := t.coreAt(at)
	if core == nil {
		e.out = append(e.out, itemNull)
		return
	}
	e.head(majorTag, tagExact)
	if t.core.kind != kindBinary {
		t.core.encode(e, core)
		return
	}
	exact, err := (*big.Float)(core).GobEncode()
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
	core := address(unwrap(t.variable(at)))
	if t.core.kind != kindBinary {
		t.core.decode(d, core)
	} else if err := (*big.Float)(core).GobDecode(d.next(d.expect(majorBytes, t))); err != nil {
		d.fail("a %v: %v", t.goType, err)
	}
}
