package transport_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/transport"
)

const (
	typeSnapshot = 4
	typeChunk    = 5
	typeResult   = 6
	typeResume   = 7
)

// resuming returns a handler that resumes a snapshot at the offset have, and expects the rest of body.
func resuming(have int64, body []byte) snapshotHandler {
	return func(_ context.Context, _, _ uint64, _ *raftpb.Message, _ int64, r io.Reader) error {
		from, err := r.(transport.Resumer).Resume(have)
		if err != nil {
			return err
		}
		rest, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		if !bytes.Equal(rest, body[from:]) {
			return fmt.Errorf("the %d bytes from offset %d differ from the body", len(rest), from)
		}
		return nil
	}
}

func sentBytes(n *testNode) uint64 {
	for _, s := range n.Stats() {
		if s.ID == 2 {
			return s.SentBytes
		}
	}
	return 0
}

func TestSnapshotResumesAtOffset(t *testing.T) {
	body := randomBody(3_000_000)
	for _, have := range []int64{0, 1, 2_999_999, 3_000_000} {
		t.Run(fmt.Sprint(have), func(t *testing.T) {
			sender, _ := startSnapshotPair(t, resuming(have, body))
			before := sentBytes(sender)
			err := sender.SendSnapshot(t.Context(), 2, 4, snapshotMessage(), int64(len(body)), bytes.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			if sent, limit := sentBytes(sender)-before, uint64(len(body))-uint64(have)+10_000; sent > limit {
				t.Errorf("sent %d bytes, want at most %d", sent, limit)
			}
		})
	}
}

// A body that is not seekable is sent in full.
func TestUnseekableSnapshotRestartsAtZero(t *testing.T) {
	body := randomBody(1 << 20)
	sender, _ := startSnapshotPair(t, resuming(1000, body))
	err := sender.SendSnapshot(t.Context(), 2, 4, snapshotMessage(), int64(len(body)),
		io.LimitReader(bytes.NewReader(body), int64(len(body))))
	if err != nil {
		t.Error(err)
	}
}

func TestSnapshotIsRejectedBeforeItsBody(t *testing.T) {
	virtual(t, func(t *testing.T) {
		reject := func(context.Context, uint64, uint64, *raftpb.Message, int64, io.Reader) error {
			return errors.New("not now")
		}
		sender, _ := startSnapshotPair(t, reject)
		body := randomBody(1 << 20)
		err := sender.SendSnapshot(t.Context(), 2, 4, snapshotMessage(), int64(len(body)), bytes.NewReader(body))
		if !errors.Is(err, transport.ErrSnapshotRefused) {
			t.Error(err)
		}
	})
}

// readFrame reads the next frame, skipping pings.
func readFrame(t *testing.T, conn net.Conn) (frameType, kind byte, payload []byte) {
	t.Helper()
	for {
		header := make([]byte, 24)
		if _, err := io.ReadFull(conn, header); err != nil {
			t.Error(err)
			return 0, 0, nil
		}
		payload = make([]byte, binary.LittleEndian.Uint32(header))
		if _, err := io.ReadFull(conn, payload); err != nil {
			t.Error(err)
			return 0, 0, nil
		}
		if header[4] != 3 {
			return header[4], header[5], payload
		}
	}
}

// openStream starts a transfer of size bytes, acting as node 1.
func openStream(t *testing.T, n *testNode, kind byte, size int) net.Conn {
	t.Helper()
	messages, err := private.Static[transport.Transport]().EncodeMessages([]*raftpb.Message{snapshotMessage()})
	if err != nil {
		t.Fatal(err)
	}
	conn := connectRaw(t, n, 1, 2)
	payload := append(binary.LittleEndian.AppendUint64(nil, uint64(size)), messages...)
	if _, err := conn.Write(rawFrame(typeSnapshot, kind, 4, payload)); err != nil {
		t.Fatal(err)
	}
	return conn
}

// A sender that cannot seek does not resume, although the handler already has part of the snapshot.
func TestPlainSnapshotWireFormat(t *testing.T) {
	body := randomBody(200 << 10)
	receiver := startNode(t, 2, func(o *transport.Options) {
		o.Handler.(*recorder).onSnapshot = resuming(1000, body)
	})
	conn := openStream(t, receiver, 0, len(body))
	if _, err := conn.Write(rawFrame(typeChunk, 0, 4, body)); err != nil {
		t.Fatal(err)
	}
	if frameType, kind, payload := readFrame(t, conn); frameType != typeResult || kind != 0 {
		t.Errorf("response has type %d, kind %d: %s; want success", frameType, kind, payload)
	}
}

// The test writes the raw frames of a sender that supports resuming.
func TestSnapshotResumeWireFormat(t *testing.T) {
	body := randomBody(200 << 10)
	receiver := startNode(t, 2, func(o *transport.Options) {
		o.Handler.(*recorder).onSnapshot = resuming(1000, body)
	})
	conn := openStream(t, receiver, 1, len(body))
	if frameType, _, payload := readFrame(t, conn); frameType != typeResume || binary.LittleEndian.Uint64(payload) != 1000 {
		t.Fatalf("response has type %d, payload %x; want a resume at 1000", frameType, payload)
	}
	if _, err := conn.Write(rawFrame(typeChunk, 0, 4, body[1000:])); err != nil {
		t.Fatal(err)
	}
	if frameType, kind, payload := readFrame(t, conn); frameType != typeResult || kind != 0 {
		t.Errorf("response has type %d, kind %d: %s; want success", frameType, kind, payload)
	}
}

// Concurrent snapshots share the rate limit.
func TestSnapshotRate(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const rate, size = 4 << 20, 1 << 20
		receiver := startNode(t, 2, func(o *transport.Options) {
			o.Handler.(*recorder).onSnapshot = resuming(0, make([]byte, size))
		})
		sender := startNode(t, 1, func(o *transport.Options) { o.SnapshotRate = rate })
		sender.SetPeer(2, receiver.address)
		begin, done := time.Now(), make(chan error, 2)
		for range 2 {
			go func() {
				done <- sender.SendSnapshot(t.Context(), 2, 4, snapshotMessage(), size, bytes.NewReader(make([]byte, size)))
			}()
		}
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		// The last chunk is sent at the start of its time slot, and the pacer compensates for delays of up to 50 ms.
		const chunk = 256 << 10
		if took, minimum := time.Since(begin), (2*size-chunk)*time.Second/rate-50*time.Millisecond; took < minimum {
			t.Errorf("%d bytes took %v, want at least %v", 2*size, took, minimum)
		}
	})
}
