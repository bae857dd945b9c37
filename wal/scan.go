package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
)

// scanBytes is how much a scanner reads at once, unless a frame is larger.
const scanBytes = 1 << 20

// frameStatus says what was found at an offset of a segment.
type frameStatus uint8

const (
	frameNone       frameStatus = iota // no valid header
	frameBadPayload                    // a valid header with a payload that does not verify
	frameValid                         // a valid frame
)

// scanner reads a segment from front to back through one buffer.
type scanner struct {
	file io.ReaderAt
	salt uint32
	// size is the number of bytes that the file has.
	size int64
	buf  []byte // the file's bytes, starting at offset from
	from int64
	// array is the memory for buf.
	array []byte
	// prescanned, if not nil, holds frames that another goroutine has read in advance.
	prescanned *prescan
	// readErrors holds the error of each piece that the disk failed to read, by piece number. Such pieces read
	// as zeros.
	readErrors map[int64]error
	// progress is called with the bytes of each read.
	progress func(n int)
	// locations are the entries of the last frame that readFrame returned.
	locations []location
}

// window returns n bytes from offset on, fewer at the end of the file. They are valid until the
// next call.
func (s *scanner) window(offset int64, n int64) ([]byte, error) {
	if n = min(n, s.size-offset); n <= 0 {
		return nil, nil
	}
	if offset < s.from || offset+n > s.from+int64(len(s.buf)) {
		if err := s.fill(offset, n); err != nil {
			return nil, err
		}
	}
	at := offset - s.from
	return s.buf[at : at+n], nil
}

// fill makes the buffer hold at least n bytes from offset on, and reads ahead. Bytes that are already buffered
// are not read again.
//
// After a large frame it reads ahead only the next header, because any more would have to be copied to the
// front of the buffer for the next frame.
func (s *scanner) fill(offset, n int64) error {
	more := int64(len(s.buffered(offset))) + scanBytes
	if n >= scanBytes/4 {
		more = alignUp(offset+n, sectorBytes) - offset + frameHeaderBytes
	}
	return s.read(offset, min(max(n, more), s.size-offset))
}

// buffered returns the buffered bytes from offset on.
func (s *scanner) buffered(offset int64) []byte {
	if offset >= s.from && offset < s.from+int64(len(s.buf)) {
		return s.buf[offset-s.from:]
	}
	return nil
}

// read makes the buffer hold exactly n bytes from offset on. The range must lie within the file.
func (s *scanner) read(offset, n int64) error {
	kept := s.buffered(offset)
	if int64(len(s.array)) < n {
		room := n
		if n >= scanBytes {
			room = min(n+scanBytes, s.size)
		}
		s.array = make([]byte, room)
	}
	copy(s.array, kept)
	s.buf, s.from = s.array[:n], offset
	rest, at := s.buf[len(kept):], offset+int64(len(kept))
	read, err := s.file.ReadAt(rest, at)
	switch {
	case err == nil || errors.Is(err, io.EOF) && read == len(rest):
	case errors.Is(err, io.EOF) || errors.Is(err, os.ErrClosed):
		s.buf = s.buf[:0]
		return err
	default:
		s.readPieces(rest, at)
	}
	if s.progress != nil {
		s.progress(len(rest))
	}
	return nil
}

// pieceBytes is the unit in which a failed read is retried.
const pieceBytes = 4 << 10

// readPieces retries a failed read piece by piece, and records the pieces that fail again.
func (s *scanner) readPieces(b []byte, at int64) {
	for len(b) > 0 {
		number := at / pieceBytes
		p := b[:min((number+1)*pieceBytes-at, int64(len(b)))]
		n, err := s.file.ReadAt(p, at)
		if err != nil && !(errors.Is(err, io.EOF) && n == len(p)) {
			clear(p)
			if s.readErrors == nil {
				s.readErrors = make(map[int64]error)
			}
			s.readErrors[number] = err
		}
		b, at = b[len(p):], at+int64(len(p))
	}
}

// readError returns the disk's error if a part of [from, to) could not be read.
func (s *scanner) readError(from, to int64) error {
	for number := from / pieceBytes; len(s.readErrors) > 0 && number*pieceBytes < to; number++ {
		if err := s.readErrors[number]; err != nil {
			return err
		}
	}
	return nil
}

// readFrame reads the frame at offset. For a prescanned frame the payload holds only the head. The payload and
// s.locations are valid until the next call.
func (s *scanner) readFrame(offset int64) (frameStatus, header, []byte, error) {
	if f, head, locations := s.prescanned.at(offset); f != nil {
		if f.padding {
			return frameNone, header{}, nil, nil
		}
		s.locations = locations
		return frameValid, f.header, head, nil
	}
	b, err := s.window(offset, frameHeaderBytes)
	if err != nil {
		return frameNone, header{}, nil, err
	}
	h, ok := decodeHeader(b, s.salt, offset)
	if !ok {
		return frameNone, header{}, nil, nil
	}
	if b, err = s.window(offset, h.frameBytes()); err != nil {
		return frameNone, header{}, nil, err
	}
	if int64(len(b)) < h.frameBytes() {
		return frameBadPayload, h, nil, nil
	}
	s.locations, ok = h.verify(b[frameHeaderBytes:], s.salt, offset, s.locations[:0])
	if !ok {
		return frameBadPayload, h, nil, nil
	}
	return frameValid, h, b[frameHeaderBytes:], nil
}

// findHeader returns the first offset in [offset, limit) that has a valid frame header, or limit if there is
// none. offset must be a multiple of 8.
func (s *scanner) findHeader(offset, limit int64) (int64, header, error) {
	limit = min(limit, s.size)
	for offset < limit {
		b, err := s.window(offset, min(scanBytes, limit-offset+frameHeaderBytes))
		if err != nil {
			return 0, header{}, err
		}
		for i := nextMagic(b, 0); i+frameHeaderBytes <= len(b) && offset+int64(i) < limit; {
			if h, ok := decodeHeader(b[i:], s.salt, offset+int64(i)); ok {
				return offset + int64(i), h, nil
			}
			i = nextMagic(b, i+frameAlign)
		}
		step := alignUp(int64(len(b))-frameHeaderBytes+1, frameAlign)
		if step <= 0 {
			break
		}
		offset += step
	}
	return limit, header{}, nil
}

// nextMagic returns the first multiple of 8 from i on at which a header may begin, or len(b). It searches for
// the first byte of the magic, which is fast because that byte is rare.
func nextMagic(b []byte, i int) int {
	const at = 6 // of the magic in a header
	for i += at; i < len(b); i++ {
		k := bytes.IndexByte(b[i:], frameMagic&0xFF)
		if k < 0 {
			break
		}
		if i += k; i%frameAlign == at && i+1 < len(b) && mayBeHeader(b[i-at:]) {
			return i - at
		}
	}
	return len(b)
}

// highestDurable returns the highest durable offset that any frame header from offset on records, and whether
// there is any such header.
func (s *scanner) highestDurable(offset int64) (end int64, found bool, _ error) {
	for offset < s.size {
		at, h, err := s.findHeader(offset, s.size)
		if err != nil {
			return 0, false, err
		}
		if at >= s.size {
			break
		}
		found = true
		end = max(end, int64(min(h.durable, uint64(s.size))))
		offset = at + h.frameBytes()
	}
	return end, found, nil
}

// isPadding reports whether [offset, end), which holds no frame, is the zero padding at the end of a write.
func (s *scanner) isPadding(offset, end int64) (bool, error) {
	if f, _, _ := s.prescanned.at(offset); f != nil {
		return f.padding, nil
	}
	if offset == end || end > s.size {
		return false, nil
	}
	return s.isZero(offset, end)
}

// isZero reports whether the part of [offset, end) that lies within the file is all zeros.
func (s *scanner) isZero(offset, end int64) (bool, error) {
	for offset < min(end, s.size) {
		b, err := s.window(offset, min(scanBytes, end-offset))
		if err != nil || !allZero(b) {
			return false, err
		}
		offset += int64(len(b))
	}
	return true, nil
}

func allZero(b []byte) bool {
	for len(b) >= 8 {
		if binary.LittleEndian.Uint64(b) != 0 {
			return false
		}
		b = b[8:]
	}
	return bytes.Equal(b, zeros[:len(b)])
}
