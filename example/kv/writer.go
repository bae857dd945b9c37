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

func (w *writer) number(n uint64) { w.bytes(binary.AppendUvarint(w.buffer[:0], n)) }

// longNumber writes a uvarint with a redundant trailing zero byte, which marks the snapshot format; see snapshot.go.
func (w *writer) longNumber(n uint64) {
	b := binary.AppendUvarint(w.buffer[:0], n)
	b[len(b)-1] |= 0x80
	w.bytes(append(b, 0))
}

func (w *writer) text(s string) {
	w.number(uint64(len(s)))
	w.piece(s)
}

// piece writes a string without a length prefix.
func (w *writer) piece(s string) {
	if w.err == nil {
		_, w.err = w.WriteString(s)
	}
}
