package watch

import (
	"encoding/binary"
	"time"

	"github.com/connectraft/connect/internal/system/codec"
)

// frame is a message between a proxy and its source:
//
//	frame: uvarint type │ uvarint stream │ uvarint sequence │ uvarint ack │ uvarint age in ns │ item …
//	item:  u8 type │ uvarint tag │ uvarint index │ uvarint length │ data
type frame struct {
	kind uint64
	// stream is a random ID, which the proxy chooses.
	stream uint64
	// sequence numbers the sender's frames from 1, and ack is the last sequence number that the sender has received.
	sequence, ack uint64
	// age is the time since the source last confirmed that it is up to date, or the maximum if its notifier has no confirmation.
	age   time.Duration
	items []item
}

// The types of frames.
const (
	frameToSource = iota
	frameToProxy
	frameToWaitersSource // replaces frameToSource for waiters
)

// item is a request or a response for the watch identified by tag.
type item struct {
	kind       byte
	tag, index uint64
	data       []byte
}

// The types of items.
const (
	itemClose = iota // either side ends the stream
	itemWatch        // data is the query
	itemCancel
	itemResponse  // data is the response at index
	itemUnchanged // the previous response is still valid at index
	itemLimit     // the watch failed with statemachine.ErrWatchLimit
	itemPanic     // the watch failed with node.ErrQueryPanic
	itemNotOwner  // the read's key belongs to another shard
	itemFatal     // the watch failed with shard.ErrFatalRead; data is the error text
)

// A sender stops adding items to a frame at frameBytes, and counts itemBytes for each item besides its data.
const (
	frameBytes = 1 << 20
	itemBytes  = 32
)

func (f *frame) encode() (b []byte) {
	for _, field := range []uint64{f.kind, f.stream, f.sequence, f.ack, uint64(f.age)} {
		b = binary.AppendUvarint(b, field)
	}
	for _, it := range f.items {
		b = append(b, it.kind)
		b = binary.AppendUvarint(b, it.tag)
		b = binary.AppendUvarint(b, it.index)
		b = binary.AppendUvarint(b, uint64(len(it.data)))
		b = append(b, it.data...)
	}
	return b
}

func parseFrame(payload []byte) (f frame, ok bool) {
	d := codec.NewReader(payload)
	f = frame{kind: d.Uvarint(), stream: d.Uvarint(), sequence: d.Uvarint(), ack: d.Uvarint(), age: time.Duration(d.Uvarint())}
	for len(d.Rest()) > 0 {
		f.items = append(f.items, item{kind: d.U8(), tag: d.Uvarint(), index: d.Uvarint(), data: d.Bytes()})
	}
	return f, d.Done() && f.kind <= frameToWaitersSource
}

// peerStream is one end of the exchange between a proxy and its source. Frames are never retransmitted: after a loss the proxy opens a
// new stream. One goroutine owns a stream; any goroutine may call deliver.
type peerStream struct {
	hub             *Hub
	peer, group, id uint64
	kind            uint64 // the type of the frames that this end sends
	inbox           chan frame
	sent, received  uint64
}

// inboxFrames exceeds the frames that can be in flight: an acknowledgement, a batch of watches and a close.
const inboxFrames = 4

// deliver queues a frame if it belongs to the stream. The owner notices a dropped frame by its sequence number.
func (s *peerStream) deliver(f frame) {
	if f.stream != s.id {
		return
	}
	select {
	case s.inbox <- f:
	default:
	}
}

// accept counts a frame, and reports false if an earlier one was lost.
func (s *peerStream) accept(f frame) bool {
	s.received++
	return f.sequence == s.received
}

// send reports false if the frame was certainly not sent.
func (s *peerStream) send(f frame) bool {
	s.sent++
	f.kind, f.stream, f.sequence, f.ack = s.kind, s.id, s.sent, s.received
	return s.hub.options.Peers.SendWatchFrame(s.peer, s.group, f.encode()) == nil
}

// HandleFrame passes a peer's frame to its proxy or source. It reports false if the frame is malformed.
func (h *Hub) HandleFrame(from, group uint64, payload []byte) bool {
	in, ok := parseFrame(payload)
	if !ok {
		return false
	}
	if in.kind != frameToProxy {
		h.deliverToSource(sourceKey{from, notifierKey{group, in.kind == frameToWaitersSource}}, in)
		return true
	}
	h.eachNotifier(group, func(n *notifier) {
		if n.upstream != nil {
			n.upstream.deliver(in)
		}
	})
	return true
}
