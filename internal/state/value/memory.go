package value

import (
	"reflect"
	"time"
	"unsafe"
)

// The encoder and decoder access values through unsafe pointers, because creating a reflect.Value for each field would cost more
// than the encoding itself. A pointer always matches the Type that it is used with: both are derived from the same reflect.Value,
// and descend into struct fields together.

// address returns the address of v. It panics if v is not addressable.
func address(v reflect.Value) unsafe.Pointer { return unsafe.Pointer(v.UnsafeAddr()) }

// variable is the inverse of address.
func (t *Type) variable(at unsafe.Pointer) reflect.Value { return reflect.NewAt(t.goType, at).Elem() }

// pointer returns a typed pointer to the variable, for calling its methods.
func (t *Type) pointer(at unsafe.Pointer) any { return reflect.NewAt(t.goType, at).Interface() }

// target returns the word of a pointer, slice, Go map or Sorted map that has the address of its target.
func (t *Type) target(at unsafe.Pointer) *unsafe.Pointer {
	return (*unsafe.Pointer)(unsafe.Add(at, t.targetOffset))
}

// Int loads a signed integer of any size from a variable of the type.
func (t *Type) Int(at unsafe.Pointer) int64 {
	switch t.size {
	case 1:
		return int64(*(*int8)(at))
	case 2:
		return int64(*(*int16)(at))
	case 4:
		return int64(*(*int32)(at))
	}
	return *(*int64)(at)
}

// setInt stores n, and reports whether it fits.
func (t *Type) setInt(at unsafe.Pointer, n int64) bool {
	switch t.size {
	case 1:
		*(*int8)(at) = int8(n)
	case 2:
		*(*int16)(at) = int16(n)
	case 4:
		*(*int32)(at) = int32(n)
	default:
		*(*int64)(at) = n
	}
	return t.Int(at) == n
}

// Uint is like Int, for an unsigned integer.
func (t *Type) Uint(at unsafe.Pointer) uint64 { return uint64(t.Int(at)) & (1<<(8*t.size) - 1) }

func (t *Type) setUint(at unsafe.Pointer, n uint64) bool {
	t.setInt(at, int64(n))
	return t.Uint(at) == n
}

// IsZero reports whether v, which must be addressable, equals the zero value after an encoding round trip.
func (t *Type) IsZero(v reflect.Value) bool { return t.isZero(address(v), &encoder{}) }

// isZero implements IsZero. It compares logically, so that equal values have equal encodings: an emptied Sorted, or a big.Int
// after a subtraction, can be zero although its memory is not. e selects the kind of encoding.
func (t *Type) isZero(at unsafe.Pointer, e *encoder) bool {
	switch t.kind {
	case KindInt, KindDuration:
		return t.Int(at) == 0
	case KindFloat32:
		return *(*uint32)(at) == 0 // negative zero does not count, to keep its sign
	case KindFloat64:
		return *(*uint64)(at) == 0
	case KindString:
		return *(*string)(at) == ""
	case KindTime:
		return (*time.Time)(at).IsZero() && !e.keepsZone((*time.Time)(at))
	case KindPointer, KindMap, KindSlice, KindBytes:
		return *(*unsafe.Pointer)(at) == nil // the first word of each is the address of its target
	case KindSorted:
		return t.isEmpty(at, e)
	case KindBinary, KindText:
		if t.keepsFields(e) {
			return t.fieldsForm.isZero(at, e) && !t.zeroForm().needsInit
		}
		if t.variable(at).IsZero() {
			return true
		}
		if isZero, isKnown := e.cowState.wasZero(t, at); isKnown {
			return isZero
		}
		if e.isState && t.underlying != nil && !t.isSame(at, address(reflect.New(t.goType).Elem())) {
			return false
		}
		encoded, err := t.marshal(at)
		return err == nil && t.zeroForm().is(encoded)
	case KindStruct:
		for i := range t.fields {
			if !t.fields[i].isZero(unsafe.Add(at, t.fields[i].offset), e) {
				return false
			}
		}
		return true
	case KindArray:
		for i := range t.goType.Len() {
			if !t.elem.isZero(unsafe.Add(at, uintptr(i)*t.elem.size), e) {
				return false
			}
		}
		return true
	}
	return t.variable(at).IsZero()
}

// Addressable returns a copy of v on which pointer methods can be called.
func Addressable(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	return c
}

// view returns b as a string without copying it.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
