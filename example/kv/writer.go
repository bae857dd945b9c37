package main

import (
	"bufio"
	"encoding/binary"
)

// writer encodes snapshot fields. Errors are sticky: after the first, writes do nothing.
type writer struct {
	*bufio.Writer
	buffer [binary.MaxVarintLen64 + 1]byte
	err    error
}

func (w *writer) bytes(b []byte) {
	if w.err == nil {
		_, w.err = w.Write(b)
	}
}

func (w *writer) uvarint(n uint64) { w.bytes(binary.AppendUvarint(w.buffer[:0], n)) }

// paddedUvarint writes a uvarint with a redundant trailing zero byte, which marks the snapshot format; see snapshot.go.
func (w *writer) paddedUvarint(n uint64) {
	b := binary.AppendUvarint(w.buffer[:0], n)
	b[len(b)-1] |= 0x80
	w.bytes(append(b, 0))
}

func (w *writer) text(s string) {
	w.uvarint(uint64(len(s)))
	w.raw(s)
}

// raw writes a string without a length prefix.
func (w *writer) raw(s string) {
	if w.err == nil {
		_, w.err = w.WriteString(s)
	}
}
