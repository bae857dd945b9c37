package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"time"

	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/rawio"
)

// A frame is a header and a payload. All numbers are little-endian.
//
//	 0        4      5      6          8                 16            20           24
//	+--------+------+------+----------+-----------------+-------------+------------+---------+
//	| length | type | kind | reserved | group           | payload crc | header crc | payload |
//	+--------+------+------+----------+-----------------+-------------+------------+---------+
//	  u32      u8     u8     u16 = 0    u64               u32           u32          length bytes
//
// Both checksums are CRC-32C: the header's covers the 20 bytes before it, the payload's covers the payload. The
// header has its own because the reader must trust the length, to allocate and to wait, before it can check the
// payload.
const frameHeaderBytes = 24

// The types of frames. They are fixed by the protocol version, so any other type is an error and closes the
// connection.
const (
	frameRaft     = 1 // messages of one group, see codec.go
	frameRequest  = 2 // an opaque payload; kind is the caller's
	framePing     = 3 // empty; shows that the sender is alive
	frameSnapshot = 4 // opens a snapshot stream: u64 body size, then a MsgSnap as in frameRaft; see snapshotPlain
	frameChunk    = 5 // the next bytes of the snapshot's body
	frameResult   = 6 // the receiver's answer to a snapshot: kind 0 = stored, else the payload is the reason
	frameResume   = 7 // from the receiver: u64 offset at which the body is to begin
)

// The kinds of a frameSnapshot. A sender uses snapshotResumable if it can seek in the body.
const (
	snapshotPlain     Kind = 0
	snapshotResumable Kind = 1 // the sender waits for a frameResume before it sends the body
)

const (
	// readBufferBytes is large enough to take what a busy lane writes at once in few reads.
	readBufferBytes = 64 << 10
	// hungTimeout is how long a connection may go without progress before it is given up. It is
	// a multiple of pingInterval, so that one delayed ping costs nothing.
	hungTimeout = 10 * time.Second
	// pingInterval is how long a writer is silent before it sends a ping.
	pingInterval = 2 * time.Second
	// refreshInterval is how often a reader extends its deadline while bytes arrive, and how often an acceptor
	// sends a ping then. Doing so for each read would cost as much as the read.
	refreshInterval = time.Second
)

// castagnoli is never written after its initialisation.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errCorruptFrame marks invalid bytes from a peer: a checksum that does not match, a length beyond the limit, a
// message that does not decode.
var errCorruptFrame = errors.New("corrupt frame")

type frameHeader struct {
	length     uint32
	kind       Kind
	frameType  uint8
	group      uint64
	payloadCRC uint32
}

func putFrameHeader(b []byte, h frameHeader) {
	_ = b[frameHeaderBytes-1]
	binary.LittleEndian.PutUint32(b[0:], h.length)
	b[4] = h.frameType
	b[5] = byte(h.kind)
	binary.LittleEndian.PutUint16(b[6:], 0)
	binary.LittleEndian.PutUint64(b[8:], h.group)
	binary.LittleEndian.PutUint32(b[16:], h.payloadCRC)
	binary.LittleEndian.PutUint32(b[20:], crc32.Checksum(b[:20], castagnoli))
}

func parseFrameHeader(b []byte, limit int64) (frameHeader, error) {
	_ = b[frameHeaderBytes-1]
	want, got := binary.LittleEndian.Uint32(b[20:]), crc32.Checksum(b[:20], castagnoli)
	if want != got {
		return frameHeader{}, fmt.Errorf("%w: header checksum %08x, computed %08x",
			errCorruptFrame, want, got)
	}
	h := frameHeader{
		length:     binary.LittleEndian.Uint32(b[0:]),
		frameType:  b[4],
		kind:       Kind(b[5]),
		group:      binary.LittleEndian.Uint64(b[8:]),
		payloadCRC: binary.LittleEndian.Uint32(b[16:]),
	}
	if int64(h.length) > limit {
		return frameHeader{}, fmt.Errorf("%w: payload of %d bytes, limit %d",
			errCorruptFrame, h.length, limit)
	}
	if b[6] != 0 || b[7] != 0 {
		return frameHeader{}, fmt.Errorf("%w: reserved bytes are not zero", errCorruptFrame)
	}
	return h, nil
}

// frameReader reads frames from a connection through one buffer, so that a small frame costs
// one read. It is used by one goroutine.
type frameReader struct {
	conn   net.Conn
	in     io.Reader // reads from conn
	limit  int64
	buffer []byte
	start  int // unread bytes are buffer[start:end]
	end    int

	refreshed time.Time
	// onRefresh runs before a read, at most once in refreshInterval. It may be nil.
	onRefresh func() error
}

func newFrameReader(conn net.Conn, limit int64, bufferBytes int) *frameReader {
	return &frameReader{conn: conn, in: rawio.Reader(conn), limit: limit, buffer: make([]byte, bufferBytes)}
}

// next returns the next frame. The payload is newly allocated with its exact size and belongs to the caller, so
// keeping a part of it never pins the read buffer.
func (r *frameReader) next() (frameHeader, []byte, error) {
	if err := r.fill(frameHeaderBytes); err != nil {
		return frameHeader{}, nil, err
	}
	h, err := parseFrameHeader(r.buffer[r.start:r.end], r.limit)
	if err != nil {
		return frameHeader{}, nil, err
	}
	r.start += frameHeaderBytes
	if h.length == 0 {
		return h, nil, checkPayload(h, nil)
	}

	// The compiler merges make with the copy that follows it, and then clears only the remainder.
	n := min(int(h.length), r.end-r.start)
	buffered := r.buffer[r.start:][:n]
	payload := make([]byte, h.length)
	copy(payload, buffered)
	r.start += n
	for n < len(payload) {
		m, err := r.read(payload[n:])
		n += m
		if err != nil && n < len(payload) {
			return frameHeader{}, nil, unexpectedEOF(err)
		}
	}
	return h, payload, checkPayload(h, payload)
}

func checkPayload(h frameHeader, payload []byte) error {
	if got := crc32.Checksum(payload, castagnoli); got != h.payloadCRC {
		return fmt.Errorf("%w: payload checksum %08x, computed %08x",
			errCorruptFrame, h.payloadCRC, got)
	}
	return nil
}

// fill reads until at least n bytes are buffered. It returns io.EOF only between frames.
func (r *frameReader) fill(n int) error {
	if r.end-r.start >= n {
		return nil
	}
	if len(r.buffer)-r.start < n || r.start == r.end {
		r.end = copy(r.buffer, r.buffer[r.start:r.end])
		r.start = 0
	}
	for r.end-r.start < n {
		m, err := r.read(r.buffer[r.end:])
		r.end += m
		if err != nil && r.end-r.start < n {
			if r.end > r.start {
				err = unexpectedEOF(err)
			}
			return err
		}
	}
	return nil
}

// read reads once. It extends the deadline before the read, not after it, so that a caller that spent a long
// time on the previous frame does not time out on bytes that have already arrived.
func (r *frameReader) read(p []byte) (int, error) {
	if now := time.Now(); now.Sub(r.refreshed) >= refreshInterval {
		if err := r.refresh(now); err != nil {
			return 0, err
		}
	}
	return r.in.Read(p)
}

func (r *frameReader) refresh(now time.Time) error {
	r.refreshed = now
	if err := r.conn.SetReadDeadline(now.Add(hungTimeout)); err != nil {
		return err
	}
	if r.onRefresh == nil {
		return nil
	}
	return r.onRefresh()
}

func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// writeFrame writes one small frame within hungTimeout. It sets the length and checksum in h.
func writeFrame(conn net.Conn, h frameHeader, payload []byte) error {
	h.length, h.payloadCRC = uint32(len(payload)), crc32.Checksum(payload, castagnoli)
	header := make([]byte, frameHeaderBytes)
	putFrameHeader(header, h)

	if err := conn.SetWriteDeadline(time.Now().Add(hungTimeout)); err != nil {
		return err
	}
	_, err := conn.Write(append(header, payload...))
	return err
}

// keepAlive calls ping at each interval, until it fails or ctx ends.
func keepAlive(ctx context.Context, interval time.Duration, ping func() error) {
	for ticks := time.Tick(interval); async.Await(ctx, ticks); {
		if ping() != nil {
			return
		}
	}
}
