package binaryapi

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/metrics"
	"github.com/connectraft/connect/server/internal/request/watch"
)

const (
	copiedBytesMax    = 16 << 10    // larger watch responses are written without copying
	accessCheckPeriod = time.Second // interval between permission checks for idle watches
)

// A client with waiters sends heartbeats. Without them, the node cancels all of its waiters at
// once, or else each would hold a turn until it expires. A client that resumes starts them again.
// The time is counted in checks, so that a pause of this node does not count against the client.
const (
	silenceCheckPeriod = 250 * time.Millisecond
	silentChecksMax    = 5
)

// watchSet holds the watches of a connection. The reader goroutine adds and cancels them, and the writer consumes their messages.
type watchSet struct {
	stream *watch.Stream
	// hasWaiters is set by the first waiter, and cleared by cancelWaiters.
	hasWaiters atomic.Bool

	// mu is also held during calls to stream, to keep reads consistent with it.
	mu struct {
		sync.Mutex
		reads map[uint64]commands.Validated // by request ID, with Command cleared
		grant access.Grant                  // the writer's own copy, because checking a grant modifies it
		roles auth.RoleSnapshot
	}
}

// startWatch validates a read and starts watching it. It returns wire.OK, or the status and text of a rejection.
func (c *connection) startWatch(f *wire.Frame, read *backend.Request) (wire.Status, string) {
	if status, text := c.admit(f, read); status != wire.OK {
		return status, text
	}
	s := c.watches.Load()
	if s == nil {
		s = &watchSet{stream: c.backend.Watches.NewStream()}
		s.mu.reads = map[uint64]commands.Validated{}
		c.watches.Store(s)
		c.replies <- outgoing{} // wake the writer so that it reloads c.watches
	}
	request := watch.Request{Tag: f.ID, Group: read.Group, Query: read.Command, ProgressNotify: f.Confirms}
	if err := s.add(request, read.Validated, c.login.grant); err != nil {
		failure := c.backend.Failure(err, commands.Read)
		return failure.Status, failure.Text
	}
	return wire.OK, ""
}

func (c *connection) watchErrorReply(id uint64, err error) wire.Frame {
	status, text := c.failure(err, commands.Read)
	return wire.Frame{ID: id, Kind: wire.Reply, Status: status, Payload: []byte(text)}
}

// add adds a watch, replacing any with the same ID.
func (s *watchSet) add(request watch.Request, read commands.Validated, grant access.Grant) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.stream.Watch(request); err != nil {
		s.cancelLocked(request.Tag)
		return err
	}
	read.Command = nil // the hub has a copy
	s.mu.reads[request.Tag] = read
	s.mu.grant = grant
	s.mu.roles.Record(read.Spec.Declaration, &grant)
	if read.Spec.Declaration.Waits() {
		s.hasWaiters.Store(true)
	}
	return nil
}

// cancel removes the watch with the given ID, if any. s may be nil.
func (s *watchSet) cancel(id uint64) {
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.cancelLocked(id)
	}
}

func (s *watchSet) cancelLocked(id uint64) {
	s.stream.Cancel(id)
	delete(s.mu.reads, id)
}

func (s *watchSet) cancelAllLocked() []uint64 {
	ids := slices.Collect(maps.Keys(s.mu.reads))
	for _, id := range ids {
		s.cancelLocked(id)
	}
	return ids
}

// cancelWaiters cancels the watches of writes, and returns their IDs.
func (s *watchSet) cancelWaiters() (ids []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, read := range s.mu.reads {
		if read.Spec.Declaration.Waits() {
			s.cancelLocked(id)
			ids = append(ids, id)
		}
	}
	s.hasWaiters.Store(false)
	return ids
}

// close cancels all watches, returns their IDs, and rejects new ones.
func (s *watchSet) close() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stream.Close()
	return s.cancelAllLocked()
}

// setGrant sets the grant that authorizes the watches. s may be nil.
func (s *watchSet) setGrant(grant access.Grant) {
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.grant = grant
	}
}

// dependOnUser reports whether a watched read has the authenticated user as an argument. s may be nil.
func (s *watchSet) dependOnUser() bool {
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

// checkAccess cancels all watches if the user has lost read access, or if a watch depends on roles that have changed. It returns
// the canceled IDs and the number of remaining watches.
func (s *watchSet) checkAccess(role func(*access.Grant) access.Role) (revoked []uint64, remaining int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if role(&s.mu.grant) == access.None || s.mu.roles.IsStale(&s.mu.grant) {
		revoked, s.mu.roles = s.cancelAllLocked(), auth.RoleSnapshot{}
	}
	return revoked, len(s.mu.reads)
}

func (s *watchSet) next() (m watch.Message, read commands.Validated, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m, ok = s.stream.Next(); !ok {
		return m, read, false
	}
	if read = s.mu.reads[m.Tag]; m.Err != nil {
		delete(s.mu.reads, m.Tag)
	}
	return m, read, true
}

// runWithWatches is the writer's loop once the client has started a watch. It interleaves replies and watch messages. A message is
// dequeued only after the previous write has returned, so a slow client skips intermediate responses.
func (w *writer) runWithWatches(s *watchSet) {
	ready := make(chan struct{})
	close(ready)
	messages := s.stream.Ready()
	var accessCheck, silenceCheck <-chan time.Time // nil if no check is scheduled
	for {
		hasWatches := false
		select {
		case f, ok := <-w.replies:
			if !ok {
				// The connection may be proxied to another member, which does not have these watches.
				w.failAll(s.close(), w.watchErrorReply(0, node.ErrClosed))
				return
			}
			w.sendReplies(f)
		case <-messages:
			hasWatches = w.checkAccess(s)
			if messages = s.stream.Ready(); w.sendMessages(s) {
				messages = ready
			}
		case <-accessCheck:
			accessCheck, hasWatches = nil, w.checkAccess(s)
		case <-silenceCheck:
			silenceCheck = nil
			if checks := w.silentChecks.Add(1); checks >= silentChecksMax {
				w.failAll(s.cancelWaiters(), wire.Frame{Kind: wire.Reply, Status: wire.Behind,
					Payload: []byte("BEHIND the waiting client has sent no heartbeat; not applied, try again")})
			}
		}
		if silenceCheck == nil && s.hasWaiters.Load() {
			silenceCheck = time.After(silenceCheckPeriod)
		}
		if hasWatches && accessCheck == nil && w.backend.Auth != nil {
			accessCheck = time.After(accessCheckPeriod)
		}
		if w.failed {
			s.close()
		}
	}
}

// sendMessages sends about writeBytes of messages, and reports whether more may be pending.
func (w *writer) sendMessages(s *watchSet) (hasMore bool) {
	defer func() {
		size, start := len(w.out), time.Now()
		w.flush()
		w.backend.Watches.ObserveSend(size, time.Since(start))
	}()
	// Watchers of the same read are adjacent, so cache the last converted response.
	var last struct {
		response  *watch.Response
		converted []byte
	}
	for len(w.out) < writeBytes {
		m, read, ok := s.next()
		if !ok {
			return false
		}
		if m.Err != nil {
			w.out = wire.AppendFrame(w.out, w.watchErrorReply(m.Tag, m.Err))
			continue
		}
		if m.Response != nil && read.Spec.Declaration.IsFeed() {
			w.backend.Watches.ChargeRequest()
		}
		notice := wire.Notice{Generation: m.Generation, Index: m.Index}
		switch {
		case m.Response == nil:
		case !read.ConvertsResponse():
			notice.Answer = m.Response.Bytes
		case m.Response != last.response:
			last.response, last.converted = m.Response, read.ConvertResponse(m.Response.Bytes)
			fallthrough
		default:
			notice.Answer = last.converted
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

// checkAccess fails all watches if the user has lost read access. It reports whether any watches remain.
func (w *writer) checkAccess(s *watchSet) bool {
	revoked, remaining := s.checkAccess(w.backend.Auth.Role)
	if len(revoked) > 0 {
		w.backend.Auth.Deny(metrics.PortClient, w.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
		w.failAll(revoked, wire.Frame{Kind: wire.Reply, Status: wire.Refused, Payload: []byte(auth.ErrNoAuth)})
	}
	return remaining > 0
}

// failAll sends the same final reply for each canceled watch.
func (w *writer) failAll(ids []uint64, reply wire.Frame) {
	for _, reply.ID = range ids {
		if w.out = wire.AppendFrame(w.out, reply); len(w.out) >= writeBytes {
			w.flush()
		}
	}
	w.flush()
}
