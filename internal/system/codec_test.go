package system_test

import (
	"testing"

	"github.com/connectraft/connect/internal/system/codec"
)

func TestReader(t *testing.T) {
	r := codec.NewReader([]byte{7, 1, 0, 0, 0, 0, 0, 0, 0, 0x81, 1, 2, 'a', 'b', 1, 'c'})
	if a, b, c, d := r.U8(), r.U64(), r.Uvarint(), r.String(); a != 7 || b != 1 || c != 129 || d != "ab" {
		t.Errorf("read %d, %d, %d, %q; want 7, 1, 129, ab", a, b, c, d)
	}
	if short := codec.NewReader([]byte{1, 2, 3, 4, 5, 6}); short.U16() != 0x0201 || short.U32() != 0x06050403 || !short.Done() {
		t.Error("U16 and U32 did not decode little-endian values")
	}
	if r.Done() || r.Failed() {
		t.Error("the reader is done or has failed, want two bytes remaining")
	}
	if b := r.Bytes(); string(b) != "c" || cap(b) != 1 || !r.Done() {
		t.Errorf("Bytes() = %q with capacity %d, want c with capacity 1", b, cap(b))
	}
}

func TestReaderFailureIsSticky(t *testing.T) {
	for name, read := range map[string]func(*codec.Reader){
		"a byte":      func(r *codec.Reader) { r.Take(3); r.U8() },
		"two bytes":   func(r *codec.Reader) { r.Take(2); r.U16() },
		"four bytes":  func(r *codec.Reader) { r.U32() },
		"eight bytes": func(r *codec.Reader) { r.U64() },
		"a varint":    func(r *codec.Reader) { r.Take(2); r.Uvarint() },
		"bytes":       func(r *codec.Reader) { r.Take(1); r.Bytes() },
		"huge length": func(r *codec.Reader) { r.Take(1 << 63) },
	} {
		r := codec.NewReader([]byte{1, 9, 0x80})
		read(&r)
		if !r.Failed() || r.Done() || len(r.Rest()) != 0 || r.U8() != 0 || r.Uvarint() != 0 || r.Bytes() != nil {
			t.Errorf("%s: the reader did not stay failed after reading past the end", name)
		}
	}
}
