// Package codec reads what the encodings of this module have in common: integers, and bytes after their length.
package codec

import "encoding/binary"

// Reader reads values from bytes. It fails at the first missing value, and returns only zeros from then on, so callers
// check for failure once, at the end.
type Reader struct {
	rest   []byte
	failed bool
}

// NewReader reads from b. Bytes that it returns alias b.
func NewReader(b []byte) Reader { return Reader{rest: b} }

// Fail makes the reader fail, after the caller has found an invalid value.
func (r *Reader) Fail() { r.rest, r.failed = nil, true }

// Failed reports whether a value was not there.
func (r *Reader) Failed() bool { return r.failed }

// Rest returns what was not read yet.
func (r *Reader) Rest() []byte { return r.rest }

// Done reports whether all bytes were read without a failure.
func (r *Reader) Done() bool { return !r.failed && len(r.rest) == 0 }

// Take reads n bytes.
func (r *Reader) Take(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		r.Fail()
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

// U8 reads a byte.
func (r *Reader) U8() byte {
	if b := r.Take(1); b != nil {
		return b[0]
	}
	return 0
}

// U16 reads two bytes, the lowest first.
func (r *Reader) U16() uint16 {
	if b := r.Take(2); b != nil {
		return binary.LittleEndian.Uint16(b)
	}
	return 0
}

// U32 reads four bytes, the lowest first.
func (r *Reader) U32() uint32 {
	if b := r.Take(4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

// U64 reads eight bytes, the lowest first.
func (r *Reader) U64() uint64 {
	if b := r.Take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// Uvarint reads an integer of variable length.
func (r *Reader) Uvarint() uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// Bytes reads a length and that many bytes.
func (r *Reader) Bytes() []byte { return r.Take(r.Uvarint()) }

// String reads a length and a string of that many bytes.
func (r *Reader) String() string { return string(r.Bytes()) }

// AppendString appends what Reader.String reads.
func AppendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}
