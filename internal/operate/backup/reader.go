package backup

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
)

// Reader reads a backup, and verifies each frame before returning its data. The backup is known to be complete only after Next
// has returned io.EOF. A Reader is not safe for concurrent use.
type Reader struct {
	// OnKeepAlive, if set, is called for each keep-alive frame. An error stops the reader.
	OnKeepAlive func() error

	file   *fileReader
	r      io.Reader // the uncompressed content of file
	header Header
	crc    uint32
	hash   hash.Hash
	offset int64
	copy   *Writer   // if set, receives the frames between the header and the digest
	tee    io.Writer // if set, receives each verified frame unchanged

	frame []byte // current frame, without its checksum
	kind  byte
	data  []byte // the frame's unread data
	err   error  // sticky error; io.EOF at the end of a complete backup
}

// NewReader reads the header of a backup, which may be compressed. It fails with [ErrUnknownFormat], a [*CorruptionError] or an
// error from r.
func NewReader(r io.Reader) (_ *Reader, err error) {
	b := &Reader{file: &fileReader{r: r}, hash: sha256.New()}
	if b.r, err = b.file.decompress(); err != nil {
		return nil, err
	}

	head := make([]byte, len(magic)+4)
	n, err := io.ReadFull(b.r, head)
	if err != nil && b.file.err != nil && !errors.Is(b.file.err, io.ErrUnexpectedEOF) {
		return nil, b.file.err
	}
	if n < len(magic) || string(head[:len(magic)]) != magic {
		return nil, formatError(head[:n], b.r)
	}
	if err != nil {
		return nil, b.corrupted("a version", "end of file")
	}
	if v := binary.BigEndian.Uint32(head[len(magic):]); v != version {
		return nil, fmt.Errorf("%w: the file has version %d, but this binary supports version %d", ErrUnknownFormat, v, version)
	}
	b.crc = checksum(0, head)
	_ = b.accept(head) // tee is not set yet
	if err := b.next(); err != nil {
		return nil, err
	}
	if b.kind != kindHeader {
		return nil, b.corrupted("a header", fmt.Sprintf("a frame of kind %d", b.kind))
	}
	return b, b.parse(&b.header)
}

// Header returns the backup's header.
func (b *Reader) Header() Header { return b.header }

// Next skips the rest of the current group and returns the next one. It returns io.EOF at the end of a complete backup, and fails
// with [ErrAborted], a [*CorruptionError] or an error from the underlying reader.
func (b *Reader) Next() (*Group, error) {
	for b.err == nil && b.kind != kindGroup {
		b.err = b.next()
	}
	if b.err != nil {
		return nil, b.err
	}
	g := &Group{}
	if b.err = b.parse(g); b.err != nil {
		return nil, b.err
	}
	b.kind = 0
	return g, nil
}

// Each calls visit for each remaining group. It returns nil if the backup is complete.
func (b *Reader) Each(visit func(*Group) error) error {
	for {
		g, err := b.Next()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = visit(g)
		}
		if err != nil {
			return err
		}
	}
}

// Read implements io.Reader for the data of a group. It returns io.EOF at the end of the group.
func (b *Reader) Read(p []byte) (int, error) {
	for len(b.data) == 0 {
		if b.kind == kindGroup || b.err == io.EOF {
			return 0, io.EOF
		}
		if b.err == nil {
			b.err = b.next()
		}
		if b.err != nil && b.err != io.EOF {
			return 0, b.err
		}
	}
	n := copy(p, b.data)
	b.data = b.data[n:]
	return n, nil
}

// ReadByte implements io.ByteReader for the data of a group.
func (b *Reader) ReadByte() (byte, error) {
	var one [1]byte
	_, err := io.ReadFull(b, one[:])
	return one[0], err
}

// Entry returns the current group's next log entry, or io.EOF after the last one.
func (b *Reader) Entry() (term uint64, data []byte, err error) {
	if term, err = binary.ReadUvarint(b); err != nil {
		return 0, nil, err
	}
	length, err := binary.ReadUvarint(b)
	if length > entryBytesMax { // a small compressed file could supply any amount of data
		return 0, nil, b.corrupted("a log entry", fmt.Sprintf("a length of %d bytes", length))
	}
	if err == nil {
		// The length is untrusted, so do not preallocate.
		data, err = io.ReadAll(io.LimitReader(b, int64(length)))
	}
	if err == io.EOF || err == nil && uint64(len(data)) < length {
		err = io.ErrUnexpectedEOF
	}
	return term, data, err
}

// Digest returns the SHA-256 from the last frame of a complete backup. Only identical backups have the same digest.
func (b *Reader) Digest() (digest [sha256.Size]byte) {
	if b.kind == kindEnd {
		copy(digest[:], b.frame[frameHeadBytes:])
	}
	return digest
}

// next reads a frame. It returns io.EOF after verifying the final frame.
func (b *Reader) next() error {
	var head [frameHeadBytes]byte
	if err := b.fill(head[:], 0); err != nil {
		return err
	}
	kind, length := head[0], binary.BigEndian.Uint32(head[1:])
	if kind < kindHeader || kind > kindEnd || length > dataBytes {
		return b.corrupted("a frame", fmt.Sprintf("kind %d with %d bytes", kind, length))
	}
	size := frameHeadBytes + int(length) + crcBytes
	if cap(b.frame) < size {
		b.frame = make([]byte, size)
	}
	frame := b.frame[:size]
	copy(frame, head[:])
	if err := b.fill(frame[frameHeadBytes:], frameHeadBytes); err != nil {
		return err
	}
	end := len(frame) - crcBytes
	b.crc = checksum(b.crc, frame[:end])
	if want := binary.BigEndian.Uint32(frame[end:]); b.crc != want {
		return b.corrupted(fmt.Sprintf("checksum %08x", want), fmt.Sprintf("%08x", b.crc))
	}
	b.kind, b.frame, b.data = kind, frame[:end], nil
	switch kind {
	case kindData:
		b.data = b.frame[frameHeadBytes:]
	case kindFailure:
		return fmt.Errorf("%w: %s", ErrAborted, b.frame[frameHeadBytes:])
	case kindEnd:
		if err := b.checkEnd(); err != nil {
			return err
		}
		return cmp.Or(b.accept(frame), io.EOF)
	}
	if err := b.accept(frame); err != nil {
		return err
	}
	if b.copy != nil {
		return b.copy.put(kind, b.frame[frameHeadBytes:])
	}
	if kind == kindKeepAlive && b.OnKeepAlive != nil {
		return b.OnKeepAlive()
	}
	return nil
}

// checkEnd verifies the digest in the last frame, and that nothing follows the frame.
func (b *Reader) checkEnd() error {
	if digest := b.hash.Sum(nil); !bytes.Equal(digest, b.frame[frameHeadBytes:]) {
		return b.corrupted(fmt.Sprintf("digest %x", b.frame[frameHeadBytes:]), fmt.Sprintf("%x", digest))
	}
	var more [1]byte
	if _, err := io.ReadFull(b.r, more[:]); err == nil {
		return b.corrupted("nothing after the last frame", "more")
	} else if err != io.EOF {
		return b.readError(err)
	}
	return nil
}

// fill reads len(p) bytes of the current frame, of which consumed bytes have already been read.
func (b *Reader) fill(p []byte, consumed int) error {
	n, err := io.ReadFull(b.r, p)
	if err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF) {
		return b.corrupted("more data", fmt.Sprintf("end of file after %d bytes", b.offset+int64(consumed+n)))
	}
	if err != nil {
		return b.readError(err)
	}
	return nil
}

// readError returns the cause of a failed read: an error of the file, or else corrupted compressed data.
func (b *Reader) readError(err error) error {
	return cmp.Or(b.file.err, b.corrupted("valid compressed data", err.Error()))
}

// accept adds verified bytes to the digest and the offset, and passes them to tee.
func (b *Reader) accept(p []byte) (err error) {
	b.hash.Write(p)
	b.offset += int64(len(p))
	if b.tee != nil {
		_, err = b.tee.Write(p)
	}
	return err
}

func (b *Reader) parse(into any) error {
	if err := json.Unmarshal(b.frame[frameHeadBytes:], into); err != nil {
		return b.corrupted("valid JSON for this version", err.Error())
	}
	return nil
}

func (b *Reader) corrupted(expected, found string) error {
	return &CorruptionError{Offset: b.offset, Expected: expected, Found: found}
}
