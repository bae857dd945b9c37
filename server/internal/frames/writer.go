package frames

import (
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/follow"
	"github.com/connectraft/connect/server/internal/guard"
	"github.com/connectraft/connect/server/internal/metrics"
	"github.com/connectraft/connect/server/internal/socket"
)

const (
	writeBytes     = 64 << 10    // frames are collected up to this size into one write
	copiedBytesMax = 16 << 10    // a larger answer to a subscriber is written from the memory that all subscribers share
	rightsPeriod   = time.Second // how often the rights of subscribers are checked while they get no messages
)

// writer sends all frames of a connection. After an error it closes the connection, which stops the reader, and discards
// further replies so that their senders do not block.
type writer struct {
	*connection
	out    []byte // frames that are not written yet
	failed bool
}

// writeReplies runs the writer until c.replies is closed.
func (c *connection) writeReplies() {
	w := writer{connection: c}
	for f := range c.replies {
		w.sendReplies(f)
		if s := c.subscribers.Load(); s != nil {
			w.runWith(s)
			return
		}
	}
}

// runWith is the writer's loop once the client has followed a read. Replies and messages of subscribers take turns, one write each.
// A message is taken only after the previous write has returned, so a slow client skips answers.
func (w *writer) runWith(s *subscribers) {
	atOnce := make(chan struct{})
	close(atOnce)
	messages := s.outbox.Wake()
	var rightsAreDue <-chan time.Time // nil = no check is planned
	for {
		hasSubscribers := false
		select {
		case f, ok := <-w.replies:
			if !ok {
				// The connection may go on with another member, which does not know the subscribers.
				w.endAll(s.close(), w.lastMessage(0, node.ErrClosed))
				return
			}
			w.sendReplies(f)
		case <-messages:
			hasSubscribers = w.checkRights(s)
			if messages = s.outbox.Wake(); w.sendMessages(s) {
				messages = atOnce
			}
		case <-rightsAreDue:
			rightsAreDue, hasSubscribers = nil, w.checkRights(s)
		}
		if hasSubscribers && rightsAreDue == nil && w.backend.Guard != nil {
			rightsAreDue = time.After(rightsPeriod)
		}
		if w.failed {
			s.close()
		}
	}
}

// sendReplies sends a reply, and those that are waiting, in one write.
func (w *writer) sendReplies(f outgoing) {
	var reserved int64
	for more := true; more; {
		if f.Kind == wire.Reply {
			w.out = wire.AppendFrame(w.out, f.Frame)
			reserved += f.reserved
		}
		if f.written != nil {
			defer close(f.written)
		}
		if len(w.out) >= writeBytes {
			break
		}
		select {
		case f, more = <-w.replies:
		default:
			more = false
		}
	}
	w.flush()
	w.readBudget.release(reserved)
}

// sendMessages sends about one write of messages, and reports whether more may be waiting.
func (w *writer) sendMessages(s *subscribers) (hasMore bool) {
	defer w.flush()
	// The subscribers of one read come in a row. If they have asked in words, they share the conversion of its answer.
	var last struct {
		answer *follow.Answer
		words  []byte
	}
	for len(w.out) < writeBytes {
		m, read, ok := s.next()
		if !ok {
			return false
		}
		if m.Err != nil {
			w.out = wire.AppendFrame(w.out, w.lastMessage(m.Tag, m.Err))
			continue
		}
		notice := wire.Notice{Generation: m.Generation, Index: m.Index}
		switch {
		case m.Answer == nil:
		case !read.ConvertsAnswer():
			notice.Answer = m.Answer.Bytes
		case m.Answer != last.answer:
			last.answer, last.words = m.Answer, read.Answer(m.Answer.Bytes)
			fallthrough
		default:
			notice.Answer = last.words
		}
		w.out = wire.AppendNoticeHead(w.out, m.Tag, notice)
		if len(notice.Answer) > copiedBytesMax {
			w.flush()
			w.write(notice.Answer)
			return true
		}
		w.out = append(w.out, notice.Answer...)
	}
	return true
}

// checkRights ends all subscribers if their user may not read any more. It reports whether the connection has subscribers.
func (w *writer) checkRights(s *subscribers) bool {
	revoked, left := s.checkRights(w.backend.Guard.Role)
	if len(revoked) > 0 {
		w.backend.Guard.Deny(metrics.PortClient, w.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
		w.endAll(revoked, wire.Frame{Kind: wire.Reply, Status: wire.Refused, Payload: []byte(guard.ErrNoAuth)})
	}
	return left > 0
}

// endAll sends the same last reply to subscribers that were removed.
func (w *writer) endAll(ids []uint64, reply wire.Frame) {
	for _, reply.ID = range ids {
		if w.out = wire.AppendFrame(w.out, reply); len(w.out) >= writeBytes {
			w.flush()
		}
	}
	w.flush()
}

func (w *writer) flush() {
	w.write(w.out)
	if w.out = w.out[:0]; cap(w.out) > 2*writeBytes {
		w.out = nil
	}
}

func (w *writer) write(b []byte) {
	if len(b) > 0 && !w.failed && socket.Write(w.conn, b, w.backend.Config.Limits.RequestTimeout) != nil {
		w.failed = true
		_ = w.conn.Close()
	}
}
