package transport

import (
	"encoding/binary"
	"hash/crc32"
	"net"

	"go.etcd.io/raft/v3/raftpb"
)

const (
	// referenceBytes is the size from which data is passed to the kernel by reference instead of being copied
	// into the buffer.
	referenceBytes = 16 << 10
	// batchBytes is the target size of one write. More gains nothing and holds memory.
	batchBytes = 1 << 20
)

// batch collects frames for one write. Small data is copied into one buffer. Large data is referenced, which is
// safe because data is never modified once it is sent. A batch is used by one goroutine, and reused from write
// to write.
type batch struct {
	buffer     []byte
	references []reference
	frames     int

	frameStart     int // of the open frame, in buffer
	frameReference int // first reference of the open frame
	out            net.Buffers
}

// reference is data that belongs between buffer[:at] and buffer[at:].
type reference struct {
	at   int
	data []byte
}

// reset drops the frames, and also the buffer if a rare large frame has grown it.
func (b *batch) reset() {
	if cap(b.buffer) > 4*batchBytes {
		b.buffer = nil
	}
	clear(b.references)
	b.buffer, b.references, b.frames = b.buffer[:0], b.references[:0], 0
}

// openFrame starts a frame. Everything that is added until closeFrame is its payload.
func (b *batch) openFrame() {
	b.frameStart = len(b.buffer)
	b.frameReference = len(b.references)
	b.buffer = append(b.buffer, make([]byte, frameHeaderBytes)...)
}

// closeFrame writes the header of the open frame.
func (b *batch) closeFrame(frameType uint8, kind Kind, group uint64) {
	length, sum, at := 0, uint32(0), b.frameStart+frameHeaderBytes
	for _, r := range b.references[b.frameReference:] {
		sum = crc32.Update(sum, castagnoli, b.buffer[at:r.at])
		sum = crc32.Update(sum, castagnoli, r.data)
		length += r.at - at + len(r.data)
		at = r.at
	}
	sum = crc32.Update(sum, castagnoli, b.buffer[at:])
	length += len(b.buffer) - at
	putFrameHeader(b.buffer[b.frameStart:], frameHeader{
		length: uint32(length), frameType: frameType, kind: kind, group: group, payloadCRC: sum,
	})
	b.frames++
}

func (b *batch) uint32(v uint32)  { b.buffer = binary.LittleEndian.AppendUint32(b.buffer, v) }
func (b *batch) uint64(v uint64)  { b.buffer = binary.LittleEndian.AppendUint64(b.buffer, v) }
func (b *batch) uvarint(v uint64) { b.buffer = binary.AppendUvarint(b.buffer, v) }

// data adds bytes without their length. It keeps a reference to large ones until reset.
func (b *batch) data(p []byte) {
	if len(p) < referenceBytes {
		b.buffer = append(b.buffer, p...)
		return
	}
	b.references = append(b.references, reference{at: len(b.buffer), data: p})
}

// raft adds a frame of messages of one group.
func (b *batch) raft(group uint64, messages []*raftpb.Message) {
	b.openFrame()
	b.messages(messages)
	b.closeFrame(frameRaft, 0, group)
}

// request adds a frame with an opaque payload.
func (b *batch) request(group uint64, kind Kind, payload []byte) {
	b.openFrame()
	b.data(payload)
	b.closeFrame(frameRequest, kind, group)
}

// ping adds an empty frame.
func (b *batch) ping() {
	b.openFrame()
	b.closeFrame(framePing, 0, 0)
}

// buffers returns the frames as the pieces of one write, valid until the next call of any
// method. Writing consumes the returned slice, not what it points to.
func (b *batch) buffers() net.Buffers {
	out, at := b.out[:0], 0
	for _, r := range b.references {
		if r.at > at {
			out = append(out, b.buffer[at:r.at])
		}
		out = append(out, r.data)
		at = r.at
	}
	if len(b.buffer) > at {
		out = append(out, b.buffer[at:])
	}
	b.out = out
	return out
}

// bytes returns the number of bytes that buffers holds.
func (b *batch) bytes() int {
	n := len(b.buffer)
	for _, r := range b.references {
		n += len(r.data)
	}
	return n
}
