package watch

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// source serves a peer's proxy from the local replica. It is an ordinary client of the hub, so the same limits apply. It
// sends a frame only after the previous one was acknowledged, so a slow peer skips intermediate responses.
type source struct {
	peerStream
	key        sourceKey
	dispatcher *node.Group
	cancel     context.CancelFunc
	stream     *Stream
	// rejected holds the errors for rejected watches until the next frame.
	rejected []item
}

// sourceKey identifies a source. A hub has at most one for each notifier of a peer.
type sourceKey struct {
	peer uint64
	notifierKey
}

// keepalivesPerTimeout is how many frames an idle source sends in an election timeout.
const keepalivesPerTimeout = 4

// deliverToSource passes a frame to its source. The first frame of a stream replaces the peer's previous source.
func (h *Hub) deliverToSource(key sourceKey, in frame) {
	h.mu.Lock()
	defer h.mu.Unlock()
	dispatcher := h.options.Dispatcher(key.group, key.hasWaiters)
	if in.sequence == 1 && dispatcher != nil && !h.mu.isClosed {
		if old := h.mu.sources[key]; old != nil {
			old.cancel()
		}
		ctx, cancel := context.WithCancel(context.Background())
		s := &source{key: key, dispatcher: dispatcher, cancel: cancel, stream: h.NewStream(),
			peerStream: peerStream{hub: h, peer: key.peer, group: key.group, id: in.stream, kind: frameToProxy,
				inbox: make(chan frame, inboxFrames)}}
		h.mu.sources[key] = s
		h.wg.Go(func() { s.run(ctx) })
	}
	if s := h.mu.sources[key]; s != nil {
		s.deliver(in)
	}
}

// run serves the proxy until the stream fails, the proxy times out, or the local replica is no longer current.
func (s *source) run(ctx context.Context) {
	defer s.close()
	timeout := s.hub.options.ElectionTimeout
	keepalive := time.NewTicker(timeout / keepalivesPerTimeout)
	defer keepalive.Stop()
	silenceMax := maxUnconfirmedTimeouts * timeout
	if s.key.hasWaiters { // the waiters of a stalled peer would hold up all others
		silenceMax = timeout
	}

	acked, receivedAt := uint64(0), time.Now()
	for s.hasReplica() && time.Since(receivedAt) < silenceMax {
		isDue := false
		select {
		case in := <-s.inbox:
			if ok := s.accept(in) && s.handle(in.items); !ok {
				return
			}
			acked, receivedAt = in.ack, time.Now()
			isDue = len(in.items) > 0 && in.items[len(in.items)-1].kind == itemCancel // no response would follow
		case <-s.stream.Ready():
		case <-keepalive.C:
			isDue = true
		case <-ctx.Done():
			return
		}
		if acked != s.sent {
			continue
		}
		if out := s.nextFrame(); isDue || len(out.items) > 0 {
			if ok := s.send(out); !ok {
				return
			}
		}
	}
}

// hasReplica reports whether the local replica is current, or may still report a fatal read.
func (s *source) hasReplica() bool {
	n := s.hub.notifierOf(s.key.notifierKey)
	local, _ := s.hub.origin(s.dispatcher, s.key.hasWaiters)
	return local != nil || (n != nil && n.awaitsFatalRead())
}

// handle executes the proxy's requests, and reports false if the proxy has closed the stream.
func (s *source) handle(items []item) bool {
	for _, it := range items {
		switch it.kind {
		case itemWatch:
			if !s.hub.options.Owns(s.group, it.data) {
				s.rejected = append(s.rejected, item{kind: itemNotOwner, tag: it.tag})
			} else if err := s.stream.Watch(Request{Tag: it.tag, Group: s.dispatcher, Query: it.data, ProgressNotify: true}); err != nil {
				s.rejected = append(s.rejected, itemOf(Message{Tag: it.tag, Err: err}))
			}
		case itemCancel:
			s.stream.Cancel(it.tag)
		default:
			return false
		}
	}
	return true
}

// nextFrame takes the waiting messages, up to about frameBytes.
func (s *source) nextFrame() frame {
	out := frame{age: math.MaxInt64, items: s.rejected}
	s.rejected = nil
	for size := 0; size < frameBytes; {
		m, ok := s.stream.Next()
		if !ok {
			break
		}
		it := itemOf(m)
		out.items = append(out.items, it)
		size += itemBytes + len(it.data)
	}
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	if n := s.hub.notifierOf(s.key.notifierKey); n != nil {
		out.age = time.Since(n.caughtUpAt)
	}
	return out
}

// responseBytesMax is the largest response that a source sends. It always fits in a frame of the transport.
const responseBytesMax = 32 << 20

func itemOf(m Message) item {
	it := item{tag: m.Tag, index: m.Index}
	switch {
	case errors.Is(m.Err, statemachine.ErrWatchLimit), m.Response != nil && len(m.Response.Bytes) > responseBytesMax:
		it.kind = itemLimit
	case errors.Is(m.Err, node.ErrQueryPanic):
		it.kind = itemPanic
	case errors.Is(m.Err, shard.ErrFatalRead):
		it.kind, it.data = itemFatal, []byte(m.Err.Error())
	case m.Err != nil: // another node may be able to serve the read
		it.kind = itemClose
	case m.Response == nil:
		it.kind = itemUnchanged
	default:
		it.kind, it.data = itemResponse, m.Response.Bytes
	}
	return it
}

// close ends the stream. The last frame reports fatal reads, which the proxy would otherwise repeat on the next leader.
func (s *source) close() {
	var items []item
	for m, ok := s.stream.Next(); ok; m, ok = s.stream.Next() {
		if it := itemOf(m); it.kind == itemFatal {
			items = append(items, it)
		}
	}
	s.send(frame{items: append(items, item{kind: itemClose})})
	s.stream.Close()
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	if s.hub.mu.sources[s.key] == s {
		delete(s.hub.mu.sources, s.key)
	}
}
