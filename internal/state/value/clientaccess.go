package value

import (
	"reflect"
	"unsafe"
)

// This file has the operations on variables that only package jsonform calls. Each reflect.Value
// must be addressable.

// Int loads a signed integer from a variable of the type.
func (t *Type) Int(at unsafe.Pointer) int64 { return t.int(at) }

// Uint loads an unsigned integer from a variable of the type.
func (t *Type) Uint(at unsafe.Pointer) uint64 { return t.uint(at) }

// Unmarshal decodes v with the method by which the type is stored, or with UnmarshalText if isText
// is set. It returns a panic as an error.
func (t *Type) Unmarshal(encoded []byte, v reflect.Value, isText bool) error {
	if isText && t.kind != kindText {
		t = new(*t)
		t.kind = kindText
	}
	return t.read(address(v), encoded, false)
}

// AppendSortKey appends the bytes by which the key v of a Go map is ordered for clients. They are
// its encoding, with trailing zero fields.
func (t *Type) AppendSortKey(dst []byte, v reflect.Value) []byte {
	e := encoder{out: dst}
	t.encode(&e, address(v)) // a key that cannot be marshaled only changes its position
	return e.out
}

// Exceeds reports whether v is larger than about limit bytes, or contains a Sorted with entries.
// The work is proportional to limit.
func (t *Type) Exceeds(v reflect.Value, limit int) bool { return t.subtractSize(v, limit, false) < 0 }
