package statemachine

import (
	"fmt"
	"reflect"
	"time"
)

// Key is a composite key for a [Map]. Keys sort by their first part, then by their second part, and so on. A key sorts
// before all longer keys that start with the same parts, so a prefix is a range:
//
//	s.Messages.Set(statemachine.NewKey(room, id), message)
//
//	prefix := statemachine.NewKey(room)
//	for key, message := range s.Messages.Range(prefix, prefix.End()) { … }
//
// A Key consists of printable ASCII, so it can be sent to clients as a cursor. Its encoding is the same in all
// releases. A Key cannot be split into its parts; store the parts that you need in the element.
type Key string

// Each encoded part starts with a tag, and is never a prefix of another part. These values are stored in snapshots.
const (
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

// NewKey builds a key from strings, integers and [time.Time] values. Named string and integer types are accepted too.
// Integers sort by value regardless of their type, and times regardless of their location. A part that is itself a Key
// contributes all its parts. NewKey panics if a part has any other type.
func NewKey(parts ...any) Key {
	key := make([]byte, 0, 64)
	for _, part := range parts {
		key = appendKeyPart(key, part)
	}
	return Key(key)
}

// End returns the exclusive upper bound of the keys that start with the parts of k. Only whole parts match:
// NewKey("go") is a prefix of NewKey("go", 1), but not of NewKey("gopher").
func (k Key) End() Key { return k + Key(afterTags) }

func appendKeyPart(key []byte, part any) []byte {
	switch part := part.(type) {
	case Key:
		return append(key, part...)
	case time.Time:
		key = appendKeyInt(append(key, tagTime), part.Unix())
		return appendHex(key, uint64(part.Nanosecond()), 8)
	}
	switch v := reflect.ValueOf(part); {
	case v.Kind() == reflect.String:
		return appendKeyString(key, v.String())
	case v.CanInt():
		return appendKeyInt(key, v.Int())
	case v.CanUint():
		return appendHex(append(key, tagUnsigned), v.Uint(), 16)
	}
	panic(fmt.Sprintf("statemachine: NewKey: unsupported part of type %v: want a string, an integer or a time.Time", reflect.TypeOf(part)))
}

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
