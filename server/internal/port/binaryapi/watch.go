package binaryapi

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/metrics"
	"github.com/connectraft/connect/server/internal/request/watch"
)

const (
	copiedBytesMax = 16 << 10    // a larger answer to a subscriber is written from the memory that all subscribers share
	rightsPeriod   = time.Second // how often the rights of subscribers are checked while they get no messages
)

// subscribers are the reads that a connection follows. The reader adds and cancels them, and the writer takes their messages.
type subscribers struct {
	outbox *watch.Outbox

	// mu also covers the calls of the outbox, so that reads has the same ids as the outbox.
	mu struct {
		sync.Mutex
		reads map[uint64]commands.Validated // by request id, without their commands
		grant access.Grant                  // the writer's copy of the login: checking a grant changes it
	}
}

// startWatch admits a read and adds its subscriber. It returns wire.OK, or the status and text of a refusal.
func (c *connection) startWatch(group *node.Group, f *wire.Frame, read commands.Validated) (wire.Status, string) {
	if status, text := c.admit(f, &read); status != wire.OK {
		return status, text
	}
	s := c.watches.Load()
	if s == nil {
		s = &subscribers{outbox: c.backend.Watches.NewOutbox()}
		s.mu.reads = map[uint64]commands.Validated{}
		c.watches.Store(s)
		c.replies <- outgoing{} // makes the writer look at c.subscribers
	}
	s.setGrant(c.login.grant)
	if err := s.add(watch.Subscription{Tag: f.ID, Group: group, Query: read.Command, Confirms: f.Confirms}, read); err != nil {
		failure := c.backend.Failure(err, commands.Read)
		return failure.Status, failure.Text
	}
	return wire.OK, ""
}

// lastMessage makes the reply with which a subscriber ends.
func (c *connection) lastMessage(id uint64, err error) wire.Frame {
	status, text := c.failure(err, commands.Read)
	return wire.Frame{ID: id, Kind: wire.Reply, Status: status, Payload: []byte(text)}
}

// add adds a subscriber, in the place of any with the same id.
func (s *subscribers) add(to watch.Subscription, read commands.Validated) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.outbox.Subscribe(to); err != nil {
		s.cancelLocked(to.Tag)
		return err
	}
	read.Command = nil // the hub has a copy
	s.mu.reads[to.Tag] = read
	return nil
}

// cancel removes a subscriber, if there is one with the id. s may be nil.
func (s *subscribers) cancel(id uint64) {
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.cancelLocked(id)
	}
}

func (s *subscribers) cancelLocked(id uint64) {
	s.outbox.Cancel(id)
	delete(s.mu.reads, id)
}

// cancelAllLocked removes all subscribers, and returns their ids.
func (s *subscribers) cancelAllLocked() []uint64 {
	ids := slices.Collect(maps.Keys(s.mu.reads))
	for _, id := range ids {
		s.cancelLocked(id)
	}
	return ids
}

// close removes all subscribers, returns their ids, and refuses new ones.
func (s *subscribers) close() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outbox.Close()
	return s.cancelAllLocked()
}

// setGrant records whose rights the subscribers have from now on. s may be nil.
func (s *subscribers) setGrant(grant access.Grant) {
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.grant = grant
	}
}

// dependOnUser reports whether a watched read has the authenticated user as an argument. s may be nil.
func (s *subscribers) dependOnUser() bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, read := range s.mu.reads {
		if d := read.Spec.Declaration; d != nil && d.HasUser() {
			return true
		}
	}
	return false
}

// checkRights removes all subscribers if their user may not read any more, and returns their ids and how many are left.
func (s *subscribers) checkRights(role func(*access.Grant) access.Role) (revoked []uint64, left int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if role(&s.mu.grant) == access.None {
		revoked = s.cancelAllLocked()
	}
	return revoked, len(s.mu.reads)
}

// next returns the next message and its read, if there is a message.
func (s *subscribers) next() (m watch.Message, read commands.Validated, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m, ok = s.outbox.Next(); !ok {
		return m, read, false
	}
	if read = s.mu.reads[m.Tag]; m.Err != nil {
		delete(s.mu.reads, m.Tag)
	}
	return m, read, true
}

// runWithWatches is the writer's loop once the client has followed a read. Replies and messages of subscribers take turns, one write each.
// A message is taken only after the previous write has returned, so a slow client skips answers.
func (w *writer) runWithWatches(s *subscribers) {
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

// sendMessages sends about one write of messages, and reports whether more may be waiting.
func (w *writer) sendMessages(s *subscribers) (hasMore bool) {
	defer w.flush()
	// The subscribers of one read come in a row. If they have asked in words, they share the conversion of its answer.
	var last struct {
		answer *watch.Answer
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
			last.answer, last.words = m.Answer, read.ConvertResponse(m.Answer.Bytes)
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
		w.endAll(revoked, wire.Frame{Kind: wire.Reply, Status: wire.Refused, Payload: []byte(auth.ErrNoAuth)})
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
