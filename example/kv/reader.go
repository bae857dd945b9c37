package main

import (
	"bufio"
	"encoding/binary"
	"io"
	"strings"
)

// reader decodes snapshot fields. Errors are sticky: after the first, reads return zero values.
type reader struct {
	*bufio.Reader
	err error
}

// fail records the first error. EOF means that the snapshot is truncated.
func (r *reader) fail(err error) {
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if r.err == nil {
		r.err = err
	}
}

func (r *reader) uvarint() uint64 {
	if r.err != nil {
		return 0
	}
	n, err := binary.ReadUvarint(r)
	if err != nil {
		r.fail(err)
		return 0
	}
	return n
}

// paddedUvarint reads a uvarint and reports whether its encoding is minimal.
func (r *reader) paddedUvarint() (n uint64, isMinimal bool) {
	last := &lastByte{ByteReader: r}
	n, err := binary.ReadUvarint(last)
	if err != nil {
		r.fail(err)
	}
	return n, last.b != 0 || last.count == 1
}

type lastByte struct {
	io.ByteReader
	b     byte
	count int
}

func (l *lastByte) ReadByte() (b byte, err error) {
	l.b, err = l.ByteReader.ReadByte()
	l.count++
	return l.b, err
}

// text reads a length-prefixed string. It preallocates at most stringBytesMax bytes, in case the length is corrupt.
func (r *reader) text() string {
	length := r.uvarint()
	var b strings.Builder
	b.Grow(int(min(length, stringBytesMax)))
	for length > 0 {
		piece, err := r.Peek(int(min(length, uint64(r.Size()))))
		if err != nil {
			r.fail(err)
			return ""
		}
		b.Write(piece)
		_, _ = r.Discard(len(piece)) // cannot fail after Peek
		length -= uint64(len(piece))
	}
	return b.String()
}
