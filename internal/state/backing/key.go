package backing

import (
	"encoding/binary"
	"math"
	"reflect"
)

// Start sorts before every result of SortKey, and End after every result.
const (
	Start = ""
	End   = "\xff"
)

// The first byte of a sort key. These values are stored on disk.
const (
	tagFloat    = 'f' // followed by a u64: 0 for NaN, the inverted bits of a negative number, or else the bits with the sign set
	tagNegative = 'n' // followed by the two's complement as a u64
	tagUnsigned = 'p' // followed by a u64
	tagString   = 's' // followed by the bytes
)

// SortKey returns a non-empty string that sorts as cmp.Compare sorts key. It does not depend on the size or signedness of an integer
// type, so changing those requires no conversion.
func SortKey(key any) string {
	switch v := reflect.ValueOf(key); {
	case v.Kind() == reflect.String:
		return string(tagString) + v.String()
	case v.CanUint():
		return numberKey(tagUnsigned, v.Uint())
	case v.CanFloat():
		return numberKey(tagFloat, sortableBits(v.Float()))
	case v.Int() < 0:
		return numberKey(tagNegative, uint64(v.Int()))
	default:
		return numberKey(tagUnsigned, uint64(v.Int()))
	}
}

// Successor returns the smallest string that is greater than a sort key.
func Successor(key string) string { return key + "\x00" }

func numberKey(tag byte, n uint64) string {
	key := [9]byte{tag}
	binary.BigEndian.PutUint64(key[1:], n)
	return string(key[:])
}

func sortableBits(f float64) uint64 {
	switch {
	case math.IsNaN(f):
		return 0
	case f < 0:
		return ^math.Float64bits(f)
	}
	return math.Float64bits(f) | 1<<63
}
