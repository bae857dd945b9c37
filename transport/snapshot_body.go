package transport

import (
	"encoding/binary"
	"fmt"
	"io"
	"sync/atomic"
)

// Resumer is implemented by the body of a snapshot. It lets a handler skip the bytes that it already has.
type Resumer interface {
	// Resume may be called once, before the first Read. have is the number of bytes that the handler has already
	// stored. The result is the offset at which reading starts: either have, or 0 if the sender cannot seek.
	Resume(have int64) (from int64, err error)
}

// snapshotBody is the body that HandleSnapshot reads. The connection's goroutine feeds it through a pipe.
type snapshotBody struct {
	receiver    *snapshotReceiver
	header      snapshotHeader
	offsetKnown bool // the sender knows its start offset; only the handler's goroutine uses this
	reader      *io.PipeReader
	writer      *io.PipeWriter
	left        atomic.Int64 // bytes that are still to come

	abandoned atomic.Bool // the handler has returned
}

var _ Resumer = (*snapshotBody)(nil)

func newSnapshotBody(r *snapshotReceiver, o snapshotHeader) *snapshotBody {
	b := &snapshotBody{receiver: r, header: o, offsetKnown: !o.resumable}
	b.reader, b.writer = io.Pipe()
	b.left.Store(o.size)
	if o.size == 0 {
		b.writer.Close()
	}
	return b
}

// Read asks the sender to start at offset 0, unless Resume was called.
func (b *snapshotBody) Read(p []byte) (int, error) {
	if _, err := b.Resume(0); err != nil {
		return 0, err
	}
	return b.reader.Read(p)
}

// Resume implements Resumer.
func (b *snapshotBody) Resume(have int64) (from int64, err error) {
	if b.offsetKnown {
		return 0, nil
	}
	b.offsetKnown = true
	if have < 0 || have > b.header.size {
		return 0, fmt.Errorf("transport: cannot resume a snapshot of %d bytes at offset %d", b.header.size, have)
	}
	// Update left before the sender is told, because its chunks are counted against it.
	if b.left.Add(-have) == 0 {
		b.writer.Close()
	}
	offset := binary.LittleEndian.AppendUint64(nil, uint64(have))
	return have, b.receiver.write(frameHeader{frameType: frameResume, group: b.header.group}, offset)
}

// feed gives the handler the next bytes. It blocks until they are read, or the handler is done with the body.
func (b *snapshotBody) feed(payload []byte) error {
	if len(payload) == 0 {
		return nil
	}
	left := b.left.Add(-int64(len(payload)))
	if left < 0 {
		return fmt.Errorf("%w: snapshot is longer than announced", errCorruptFrame)
	}
	_, _ = b.writer.Write(payload) // fails only when the handler is done with the body
	if left == 0 {
		return b.writer.Close()
	}
	return nil
}
