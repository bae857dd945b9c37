package statemachine

import (
	"encoding/hex"
	"fmt"
	"net/netip"
	"reflect"
	"time"

	"github.com/connectraft/connect/internal/state/backing"
)

// Key is a composite key for a [Map]. Keys sort by their first part, then by their second part, and so on. A key sorts
// before all longer keys that start with the same parts, so a prefix is a range:
//
//	s.Messages.Set(statemachine.NewKey(room, id), message)
//
//	prefix := statemachine.NewKey(room)
//	for key, message := range s.Messages.Range(prefix, prefix.End()) { … }
//
// A Key consists of printable ASCII, so it can be sent to clients. Its encoding is the same in all
// releases. [Key.Part] returns its parts.
type Key string

// Each encoded part starts with a tag, and is never a prefix of another part. These values are stored in snapshots.
const (
	tagNil      = '_' // a nil pointer
	tagAddress  = 'a' // followed by the bit length in 2 hex digits, and the bytes and the zone as a string part
	tagBool     = 'b' // followed by 0 or 1
	tagFloat    = 'f' // followed by the sortable bits of backing.SortKey in 16 hex digits
	tagNegative = 'n' // followed by the two's complement in 16 hex digits
	tagUnsigned = 'p' // followed by 16 hex digits
	tagString   = 's' // followed by the escaped bytes and stringEnd
	tagTime     = 't' // followed by the Unix seconds as an integer part, and the nanoseconds in 8 hex digits
	afterTags   = '~'

	// A byte up to escapeLow, or from escapeHigh, is written as that escape character and two hex digits. This preserves
	// the order of bytes, and makes stringEnd sort before all of them.
	stringEnd  = '!'
	escapeLow  = '$'
	escapeHigh = '~'
)

// afterKeys sorts after all keys.
const afterKeys = Key(afterTags)

// NewKey builds a key from strings, integers, floats, bools, and byte arrays or slices, including
// named types such as a UUID, and from [time.Time] and [netip.Addr] values. Bytes are encoded like
// a string, and false sorts before true. Integers sort by value regardless of their type, and times
// regardless of their location. Floats sort as in [cmp.Compare], and never equal an integer.
//
// A pointer is encoded like its target, and nil sorts before all values. A part that is itself a
// Key contributes all its parts. NewKey panics if a part has any other type; connect vet rejects
// such a call.
func NewKey(parts ...any) Key {
	key := make([]byte, 0, 64)
	for _, part := range parts {
		key = appendKeyPart(key, part)
	}
	return Key(key)
}

// End returns the exclusive upper bound of the keys that start with the parts of k. Only whole parts match:
// NewKey("go") is a prefix of NewKey("go", 1), but not of NewKey("gopher").
func (k Key) End() Key { return k + afterKeys }

func appendKeyPart(key []byte, part any) []byte {
	switch part := part.(type) {
	case nil:
		return append(key, tagNil)
	case Key:
		return append(key, part...)
	case time.Time:
		key = appendKeyInt(append(key, tagTime), part.Unix())
		return appendHex(key, uint64(part.Nanosecond()), 8)
	case netip.Addr:
		key = appendHex(append(key, tagAddress), uint64(part.BitLen()), 2)
		return appendKeyString(key, string(part.AsSlice())+part.Zone())
	}
	switch v := reflect.ValueOf(part); {
	case v.Kind() == reflect.String:
		return appendKeyString(key, v.String())
	case v.CanInt():
		return appendKeyInt(key, v.Int())
	case v.CanUint():
		return appendHex(append(key, tagUnsigned), v.Uint(), 16)
	case v.CanFloat():
		return hex.AppendEncode(append(key, tagFloat), []byte(backing.SortKey(part)[1:]))
	case v.Kind() == reflect.Pointer && v.IsNil():
		NewKey(reflect.Zero(v.Type().Elem()).Interface()) // rejects an unsupported target type
		return append(key, tagNil)
	case v.Kind() == reflect.Pointer:
		return appendKeyPart(key, v.Elem().Interface())
	case v.Kind() == reflect.Bool && v.Bool():
		return append(key, tagBool, '1')
	case v.Kind() == reflect.Bool:
		return append(key, tagBool, '0')
	case (v.Kind() == reflect.Array || v.Kind() == reflect.Slice) && v.Type().Elem().Kind() == reflect.Uint8:
		data := make([]byte, v.Len())
		for i := range data { // v.Bytes requires an addressable array
			data[i] = byte(v.Index(i).Uint())
		}
		return appendKeyString(key, string(data))
	}
	panic(keyPartError{fmt.Errorf("statemachine: NewKey: unsupported part of type %T: want a string, "+
		"number, bool, bytes, time.Time, netip.Addr, or a pointer to one of them", part)})
}

// keyPartError is the value with which NewKey panics.
type keyPartError struct{ error }

func appendKeyInt(key []byte, n int64) []byte {
	if n < 0 {
		return appendHex(append(key, tagNegative), uint64(n), 16)
	}
	return appendHex(append(key, tagUnsigned), uint64(n), 16)
}

func appendKeyString(key []byte, s string) []byte {
	key = append(key, tagString)
	for _, b := range []byte(s) {
		switch {
		case b <= escapeLow:
			key = appendHex(append(key, escapeLow), uint64(b), 2)
		case b >= escapeHigh:
			key = appendHex(append(key, escapeHigh), uint64(b), 2)
		default:
			key = append(key, b)
		}
	}
	return append(key, stringEnd)
}

// appendHex appends n, padded with zeros to a fixed number of digits.
func appendHex(dst []byte, n uint64, digits int) []byte {
	for shift := 4 * (digits - 1); shift >= 0; shift -= 4 {
		dst = append(dst, "0123456789abcdef"[n>>shift&0xf])
	}
	return dst
}
