package value

import (
	"bytes"
	"hash/crc32"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// EncodedSum returns a checksum of an encoded value, or of any other bytes. A nil slice or map has the same sum as an empty one,
// because a state's own Snapshot and Restore may turn one into the other. The encoding omits zero fields at the end of a struct,
// so all zero values count as absent.
//
// textSum computes the checksum of each string. It is BytesSum or SumWithoutWording.
func EncodedSum(encoded []byte, textSum func([]byte) uint64) uint64 {
	if len(encoded) == 0 {
		return 0
	}
	d := decoder{buffer: encoded}
	if sum := d.sum(textSum); d.err == nil && d.at == len(encoded) {
		return sum
	}
	return BytesSum(encoded)
}

// BytesSum returns a checksum of b, or 0 if b is empty.
func BytesSum(b []byte) uint64 { return uint64(len(b))<<32 | uint64(crc32.Checksum(b, castagnoli)) }

// SumWithoutWording is like BytesSum, but equal for all texts except the empty one and decimal numbers.
func SumWithoutWording(text []byte) uint64 {
	for _, b := range bytes.TrimPrefix(text, []byte("-")) {
		if isDigit := '0' <= b && b <= '9'; !isDigit && b != '.' {
			return 1
		}
	}
	return BytesSum(text)
}

// sum reads an item and returns its checksum, which is 0 for a zero or empty value.
func (d *decoder) sum(textSum func([]byte) uint64) (sum uint64) {
	major, n := d.head()
	switch major {
	case majorUint:
		return n
	case majorBytes:
		return BytesSum(d.next(n))
	case majorText:
		return textSum(d.next(n))
	case majorSimple:
		return d.simpleSum(byte(n) | majorSimple)
	case majorMap:
		n *= 2
	case majorArray:
	default:
		return Mix(uint64(major), n)
	}
	if d.depth == DepthMax {
		d.fail("nested too deeply")
	}
	d.depth++
	for i := uint64(0); i < n && d.err == nil; i++ {
		if part := d.sum(textSum); part != 0 {
			sum += Mix(i, part)
		}
	}
	d.depth--
	return sum
}

func (d *decoder) simpleSum(item byte) (sum uint64) {
	switch item {
	case itemFalse, itemNull:
		return 0
	case itemFloat32, itemFloat64:
		for _, b := range d.next(4 << (item - itemFloat32)) {
			sum = sum<<8 | uint64(b)
		}
		return sum
	}
	return uint64(item)
}
