package transport

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// snapshotLinger is how long the receiver waits for the sender to close after the result. Closing first, with
// chunks unread, would reset the connection and could discard the result.
const snapshotLinger = 5 * time.Second

// snapshotReceiver reads one snapshot stream.
type snapshotReceiver struct {
	transport *Transport
	peer      *peer
	conn      net.Conn
	reader    *frameReader

	// writing is a lock for writes to conn.
	writing chan struct{}
}

// receiveSnapshot serves an inbound connection that carries one snapshot. request is the sender's handshake, and the
// welcome is the response to it. sendSnapshot describes the protocol.
func (t *Transport) receiveSnapshot(conn net.Conn, request hello, p *peer) {
	// Reject the handshake if too many snapshots are in progress.
	select {
	case t.snapshots <- struct{}{}:
		defer func() { <-t.snapshots }()
	default:
		w := t.newWelcome(request)
		w.reason = tooMany
		w.text = fmt.Sprintf("node %d is already receiving %d snapshots", t.options.NodeID, snapshotsMax)
		conn.Write(w.encode())
		return
	}
	if t.sendWelcome(conn, request) != nil {
		return
	}
	r := snapshotReceiver{
		transport: t, peer: p, conn: conn, writing: make(chan struct{}, 1),
		reader: newFrameReader(conn, t.options.MaxFrameBytes, readBufferBytes),
	}
	if err := r.run(); err != nil && p.ctx.Err() == nil {
		p.setLastError(err)
		if errors.Is(err, errCorruptFrame) {
			p.damaged.Add(1)
		}
		t.logPeer(slog.LevelWarn, "failed to receive snapshot", p, "remote", conn.RemoteAddr().String(),
			"error", reasonOf(err))
	}
}

// run reads the snapshot header and calls Handler.HandleSnapshot in a new goroutine. It passes the incoming chunks to
// the handler through a pipe, and the handler's result goes back to the sender.
func (r *snapshotReceiver) run() error {
	header, err := r.readHeader()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(r.peer.ctx)
	defer cancel()
	body := newSnapshotBody(r, header)
	var running sync.WaitGroup
	running.Go(func() {
		keepAlive(ctx, refreshInterval, r.ping)
		cancel()
	})
	var linger *time.Timer
	var handlerErr error
	running.Go(func() {
		handler := r.transport.options.Handler
		handlerErr = handler.HandleSnapshot(ctx, r.peer.id, header.group, header.message, header.size, body)
		// From here on, unread chunks are discarded.
		body.reader.CloseWithError(errBodyAbandoned)
		body.abandoned.Store(true)
		linger = r.sendResult(handlerErr)
	})
	err = r.readChunks(body)
	r.conn.Close()
	cancel()
	running.Wait()
	linger.Stop()
	return cmp.Or(err, handlerErr)
}

// errBodyAbandoned is returned by writes to the body once the handler has returned.
var errBodyAbandoned = errors.New("snapshot handler has already returned")

// snapshotHeader is the content of a stream's first frame.
type snapshotHeader struct {
	group   uint64
	message *raftpb.Message
	// size is the length of the body in bytes.
	size int64
	// resumable is true if the sender waits for a frameResume before it sends the body.
	resumable bool
}

// readHeader reads the first frame of the stream.
func (r *snapshotReceiver) readHeader() (o snapshotHeader, err error) {
	h, payload, err := r.reader.next()
	if err != nil {
		return o, err
	}
	r.peer.countReceived(payload)
	if h.frameType != frameSnapshot || len(payload) < 8 {
		return o, fmt.Errorf("%w: invalid snapshot header (frame type %d)", errCorruptFrame, h.frameType)
	}
	claimed := binary.LittleEndian.Uint64(payload)
	if claimed > 1<<62 {
		return o, fmt.Errorf("%w: invalid snapshot size %d", errCorruptFrame, claimed)
	}
	messages, err := decodeMessages(payload[8:], r.transport.options.MaxFrameBytes)
	if err != nil {
		return o, err
	}
	if len(messages) != 1 {
		return o, fmt.Errorf("%w: snapshot header has %d raft messages, expected 1", errCorruptFrame, len(messages))
	}
	return snapshotHeader{h.group, messages[0], int64(claimed), h.kind == snapshotResumable}, nil
}

// readChunks feeds the body to the handler and then waits for the sender to close. It returns nil if the stream
// lasted until the body was complete or the handler had returned.
func (r *snapshotReceiver) readChunks(body *snapshotBody) error {
	for {
		h, payload, err := r.reader.next()
		if err == nil {
			r.peer.countReceived(payload)
		}
		if err == nil && h.frameType != framePing && h.frameType != frameChunk {
			err = fmt.Errorf("%w: unexpected frame type %d in a snapshot stream", errCorruptFrame, h.frameType)
		}
		if err == nil {
			err = body.feed(payload)
		}
		if err != nil {
			complete := errors.Is(err, io.EOF) && body.left.Load() == 0
			handlerDone := body.abandoned.Load() && !errors.Is(err, errCorruptFrame)
			body.writer.CloseWithError(unexpectedEOF(err))
			if complete || handlerDone {
				return nil
			}
			return err
		}
	}
}

// ping keeps the sender from timing out while the handler runs.
func (r *snapshotReceiver) ping() error { return r.write(frameHeader{frameType: framePing}, nil) }

func (r *snapshotReceiver) write(h frameHeader, payload []byte) error {
	r.writing <- struct{}{}
	defer func() { <-r.writing }()
	return writeFrame(r.conn, h, payload)
}

// sendResult sends the handler's result. The returned timer closes the connection if the sender does not.
func (r *snapshotReceiver) sendResult(handlerErr error) (linger *time.Timer) {
	result, text := frameHeader{frameType: frameResult}, "" // kind 0 is success, 1 is failure
	if handlerErr != nil {
		result.kind, text = 1, handlerErr.Error()
	}
	text = text[:min(len(text), handshakeStringBytes)]
	_ = r.write(result, []byte(text)) // if this fails, the sender sees the connection break
	return time.AfterFunc(snapshotLinger, func() { r.conn.Close() })
}
