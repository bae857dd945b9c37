package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"math"
)

// reader reads the parts of a snapshot. After an error it returns zeros.
type reader struct {
	*bufio.Reader
	err error
}

// fail notes the first error. A snapshot that ends early is damaged.
func (r *reader) fail(err error) {
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if r.err == nil {
		r.err = err
	}
}

func (r *reader) number() uint64 {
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

// longNumber reads a number, and reports whether it has the shortest encoding.
func (r *reader) longNumber() (n uint64, isShort bool) {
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

// text reads a string. It allocates as the bytes arrive, and does not trust the length.
func (r *reader) text() string {
	length := r.number()
	if r.err != nil {
		return ""
	}
	var b bytes.Buffer
	if _, err := io.CopyN(&b, r, int64(min(length, math.MaxInt64))); err != nil {
		r.fail(err)
		return ""
	}
	return b.String()
}
