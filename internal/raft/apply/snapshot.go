package apply

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/connectraft/connect/statemachine"
)

const (
	snapshotFormat = 1
	// blockBytesMax is larger than any valid block. The largest is a full session, whose responses may exceed their limit by two
	// responses.
	blockBytesMax = 1 << 30
)

// Snapshot writes the whole state to w, except the position. The caller stores that in the snapshot's manifest, and passes it
// to Restore.
func (s *Stage) Snapshot(w io.Writer) error {
	if err := s.writePreamble(w); err != nil {
		return err
	}
	return s.machine.Snapshot(w)
}

// Freeze returns a function that writes the present state while further entries are applied; nil if the state machine cannot
// be frozen.
func (s *Stage) Freeze() (write func(w io.Writer) error) {
	machine := statemachine.FreezeOf(s.machine)
	if machine == nil {
		return nil
	}
	var preamble bytes.Buffer
	err := s.writePreamble(&preamble)
	return func(w io.Writer) error {
		if err == nil {
			_, err = w.Write(preamble.Bytes())
		}
		if err != nil {
			_ = machine(failingWriter{err}) // the machine may hold a transaction open until this call
			return err
		}
		return machine(w)
	}
}

// failed is a writer whose writes all fail.
type failingWriter struct{ err error }

func (f failingWriter) Write([]byte) (int, error) { return 0, f.err }

// writePreamble writes everything that precedes the bytes of the state machine.
func (s *Stage) writePreamble(w io.Writer) error {
	b := blockWriter{w: w}
	b.buf = append(b.buf, snapshotFormat)
	b.add(s.membership.appendTo)
	b.add(s.catalog.appendTo)
	b.add(func(dst []byte) []byte { return s.sessions.appendHead(dst, uint64(len(s.sessions.byID))) })
	for one := s.sessions.oldest; one != nil; one = one.newer {
		b.add(one.appendTo)
	}
	if err := b.flush(); err != nil {
		return fmt.Errorf("apply: write snapshot: %w", err)
	}
	return nil
}

// blocks writes blocks through a buffer, and remembers the first error.
type blockWriter struct {
	w   io.Writer
	buf []byte
	err error
}

const blockBufferBytes = 64 << 10

func (b *blockWriter) add(appendTo func([]byte) []byte) {
	at := len(b.buf)
	b.buf = appendTo(append(b.buf, 0, 0, 0, 0))
	n := len(b.buf) - at - 4
	if n > blockBytesMax && b.err == nil {
		b.err = fmt.Errorf("a block of %d bytes", n)
	}
	binary.LittleEndian.PutUint32(b.buf[at:], uint32(n))
	if len(b.buf) >= blockBufferBytes {
		_ = b.flush() // the error stays in b
	}
}

func (b *blockWriter) flush() error {
	if b.err == nil {
		_, b.err = b.w.Write(b.buf)
	}
	b.buf = b.buf[:0]
	return b.err
}

// Restore replaces the whole state by the stream that Snapshot wrote at a position. It reads the whole preamble before it
// touches the state machine.
func (s *Stage) Restore(at Position, r io.Reader) error {
	restored := s.emptyAt(at)
	if err := restored.readPreamble(r); err != nil {
		return fmt.Errorf("apply: restore snapshot %d: %w", at.Index, err)
	}
	if err := s.machine.Restore(r); err != nil {
		return err
	}
	*s = *restored
	return nil
}

func (s *Stage) readPreamble(r io.Reader) error {
	if err := s.readHead(r); err != nil {
		return err
	}
	return s.readSessions(r)
}

// readHead reads the format, the membership and the catalog.
func (s *Stage) readHead(r io.Reader) error {
	var format [1]byte
	if _, err := io.ReadFull(r, format[:]); err != nil {
		return err
	}
	if format[0] != snapshotFormat {
		return otherFormat("snapshot", format[0], snapshotFormat)
	}
	block, err := readBlock(r)
	if err != nil {
		return err
	}
	if s.membership, err = parseMembership(block, s.at.Members); err != nil {
		return err
	}
	if block, err = readBlock(r); err != nil {
		return err
	}
	return s.catalog.parse(block)
}

// readSessionsHead reads the head of the sessions, and returns how many sessions follow.
func (s *Stage) readSessionsHead(r io.Reader) (count uint64, err error) {
	block, err := readBlock(r)
	if err != nil {
		return 0, err
	}
	return s.sessions.parseHead(block)
}

func (s *Stage) readSessions(r io.Reader) error {
	count, err := s.readSessionsHead(r)
	if err != nil {
		return err
	}
	for range count {
		block, err := readBlock(r)
		if err != nil {
			return err
		}
		one, err := parseSession(block)
		if err != nil {
			return err
		}
		s.sessions.add(one)
	}
	return nil
}

// readBlock reads one block. It allocates as the bytes arrive, so a wrong length costs no memory.
func readBlock(r io.Reader) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := int64(binary.LittleEndian.Uint32(head[:]))
	if n > blockBytesMax {
		return nil, fmt.Errorf("%w: a block of %d bytes", ErrMalformed, n)
	}
	block, err := io.ReadAll(io.LimitReader(r, n))
	if err == nil && int64(len(block)) < n {
		err = io.ErrUnexpectedEOF
	}
	return block, err
}
