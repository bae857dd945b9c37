package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replicaid"
)

// snapshotChunkBytes is large enough for the frame around a chunk to cost nothing, and small
// enough for a slow disk to show progress.
const snapshotChunkBytes = 256 << 10

// SendSnapshot streams size bytes of body to a peer on a connection of its own. It blocks, and returns nil only
// after the receiver's handler has returned nil. ErrSnapshotRefused means that the handler returned an error.
// After any error other than ErrUnknownPeer and ErrFrameTooLarge, the receiver may still have stored the
// snapshot. Cancelling ctx closes the connection. SendSnapshot waits for a Read of body in progress, so body is
// not used after it returns.
//
// If body is an io.Seeker at offset 0, and the peer already has a prefix of it, only the rest is sent. All
// snapshots share Options.SnapshotRate.
func (t *Transport) SendSnapshot(
	ctx context.Context, to, group uint64, m *raftpb.Message, size int64, body io.Reader,
) error {
	if t.ctx.Err() != nil {
		return ErrClosed
	}
	p := (*t.peers.Load())[to]
	if p == nil {
		return ErrUnknownPeer
	}
	if costOf(m) > t.options.MaxFrameBytes {
		return ErrFrameTooLarge
	}
	if size < 0 {
		return fmt.Errorf("transport: snapshot to node %d: size %d is negative", replicaid.Member(to), size)
	}
	if err := checkMessage(m); err != nil {
		return fmt.Errorf("transport: snapshot to node %d: %w", replicaid.Member(to), err)
	}
	if err := t.sendSnapshot(ctx, p, group, m, size, body); err != nil {
		switch {
		case ctx.Err() != nil:
			err = context.Cause(ctx)
		case t.ctx.Err() != nil:
			err = ErrClosed
		case p.ctx.Err() != nil:
			err = errRemoved
		}
		return fmt.Errorf("transport: snapshot to node %d: %w", replicaid.Member(to), err)
	}
	return nil
}

func (t *Transport) sendSnapshot(
	ctx context.Context, p *peer, group uint64, m *raftpb.Message, size int64, body io.Reader,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopPeer := context.AfterFunc(p.ctx, cancel)
	defer stopPeer()
	conn, w, err := t.connect(ctx, p, p.address(), laneSnapshot)
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	s := snapshotSender{peer: p, conn: conn, pacer: &t.pacer, writing: make(chan struct{}, 1),
		resumed: make(chan int64, 1)}
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	result := make(chan error, 1)
	running.Go(func() {
		result <- s.readResult(size)
		cancel() // ends a write that the receiver no longer reads
	})
	running.Go(func() { s.ping(ctx) })

	var seeker io.Seeker
	if w.features&featureResume != 0 {
		seeker, _ = body.(io.Seeker)
	}
	sendErr := s.writeHeader(group, m, size, seeker != nil)
	if sendErr == nil && seeker != nil {
		size, sendErr = s.seekToResume(size, seeker)
	}
	if sendErr == nil {
		sendErr = s.writeChunks(ctx, group, size, body, t.options.MaxFrameBytes)
	}
	if errors.Is(sendErr, errBody) {
		return sendErr
	}
	// The receiver's result takes precedence over a failed write, and counts even if the receiver did not read
	// the whole body. The wait is bounded: readResult fails when the pings stop.
	return <-result
}

// errRemoved is why a snapshot ends when RemovePeer is called meanwhile.
var errRemoved = errors.New("peer was removed")

// errBody marks errors of the body given to SendSnapshot.
var errBody = errors.New("read snapshot body")

// snapshotSender writes a snapshot stream.
type snapshotSender struct {
	peer  *peer
	conn  net.Conn
	pacer *pacer

	// resumed receives the offset of the receiver's frameResume. It is closed when readResult returns.
	resumed chan int64

	// writing is a lock for writes to conn.
	writing chan struct{}
}

func (s *snapshotSender) write(b *batch) error {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	frames, bytes := b.frames, b.bytes()
	buffers := b.buffers()
	_, err := buffers.WriteTo(s.conn)
	b.reset()
	s.peer.sentFrames.Add(uint64(frames))
	s.peer.sentBytes.Add(uint64(bytes))
	return err
}

// writeHeader writes the first frame of the stream.
func (s *snapshotSender) writeHeader(group uint64, m *raftpb.Message, size int64, resumes bool) error {
	var b batch
	b.openFrame()
	b.uint64(uint64(size))
	b.messages([]*raftpb.Message{m})
	kind := snapshotPlain
	if resumes {
		kind = snapshotResumable
	}
	b.closeFrame(frameSnapshot, kind, group)
	return s.write(&b)
}

// errEarlyResult reports that the receiver has sent its result instead of a frameResume.
var errEarlyResult = errors.New("transfer ended before the receiver sent a resume offset")

// seekToResume waits for the receiver's offset, seeks body to it, and returns how much of size is left.
func (s *snapshotSender) seekToResume(size int64, body io.Seeker) (int64, error) {
	from, ok := <-s.resumed
	if !ok {
		return 0, errEarlyResult
	}
	if _, err := body.Seek(from, io.SeekStart); err != nil {
		return 0, fmt.Errorf("%w: %w", errBody, err)
	}
	return size - from, nil
}

// writeChunks writes the remaining size bytes of the body.
func (s *snapshotSender) writeChunks(
	ctx context.Context, group uint64, size int64, body io.Reader, limit int64,
) error {
	var b batch
	chunk := make([]byte, min(snapshotChunkBytes, limit, max(size, 1)))
	for size > 0 {
		n := min(size, int64(len(chunk)))
		if _, err := io.ReadFull(body, chunk[:n]); err != nil {
			return fmt.Errorf("%w: %d bytes remaining: %w", errBody, size, unexpectedEOF(err))
		}
		if err := s.pacer.wait(ctx, int(n)); err != nil {
			return err
		}
		b.openFrame()
		b.data(chunk[:n])
		b.closeFrame(frameChunk, 0, group)
		if err := s.write(&b); err != nil {
			return err
		}
		size -= n
	}
	return nil
}

// ping shows the receiver that the sender is alive while the body is slow to read or the receiver is busy with
// it.
func (s *snapshotSender) ping(ctx context.Context) {
	ticker := time.NewTicker(pingInterval)
	defer ticker.Stop()
	var b batch
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		b.ping()
		if s.write(&b) != nil {
			return
		}
	}
}

// readResult waits for the receiver's result, for as long as pings arrive.
func (s *snapshotSender) readResult(size int64) error {
	defer close(s.resumed)
	r := newFrameReader(s.conn, handshakeBodyBytes, handshakeBodyBytes)
	for resumed := false; ; {
		h, payload, err := r.next()
		if err != nil {
			return fmt.Errorf("no response: %w", unexpectedEOF(err))
		}
		switch {
		case h.frameType == framePing:
		case h.frameType == frameResult && h.kind == 0:
			return nil
		case h.frameType == frameResult:
			return fmt.Errorf("%w: %s", ErrSnapshotRefused, payload)
		case h.frameType == frameResume && !resumed && len(payload) == 8 &&
			binary.LittleEndian.Uint64(payload) <= uint64(size):
			resumed = true
			s.resumed <- int64(binary.LittleEndian.Uint64(payload))
		default:
			return fmt.Errorf("%w: unexpected frame type %d from the snapshot receiver", errCorruptFrame, h.frameType)
		}
	}
}
