package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/statemachine"
)

// Session provides exactly-once writes. The cluster stores the responses to a session's writes and deduplicates
// retries, so a write can be retried safely after a connection or leader failure. A Session is safe for concurrent use.
// Most programs do not need to open one, because [Group.Call] and [Group.Start] manage sessions automatically.
//
// Several writes of one session may be in flight; they are then applied in any order. A session expires after an hour
// without use. When a group has thousands of sessions, the least recently used one may expire sooner.
//
// On a sharded cluster, a session of one shard's group accepts only the keys of that shard. A session of group 1 accepts every key,
// and never expires: it uses the sessions that the client manages for each shard, even if Options.AtMostOnce is set. Closing it
// rejects new writes, and lets those in flight finish.
type Session struct {
	group *Group
	id    uint64 // 0 for a session of group 1 on a sharded cluster

	mu struct {
		sync.Mutex
		next     uint64              // the sequence of the next write
		acked    uint64              // every write up to this sequence was answered or abandoned
		finished map[uint64]struct{} // finished sequences above acked
		// moved is closed when acked grows or the session is closed; nil = no caller waits for that.
		moved  chan struct{}
		closed bool // takes no new writes
		gone   bool // the cluster has forgotten the session
	}
}

// sessionWindow bounds the distance between the oldest sequence in flight and the newest. The cluster keeps at most
// this many answers for a session.
const sessionWindow = 1024

// OpenSession opens a session in the group.
func (g *Group) OpenSession(ctx context.Context) (*Session, error) {
	r, err := g.do(ctx, attempts{request: wire.Frame{Kind: wire.OpenSession}})
	if errors.Is(err, errWrongShard) {
		s := sessionWithID(g, 0)
		s.markGone() // the cluster has nothing to close
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	return newSession(g, r)
}

// newSession returns the session that a node has opened.
func newSession(g *Group, r Result) (*Session, error) {
	id, ok := wire.ParseSession(r.Answer)
	if !ok {
		return nil, fmt.Errorf("client: invalid session ID in response: % x", r.Answer)
	}
	return sessionWithID(g, id), nil
}

func sessionWithID(g *Group, id uint64) *Session {
	s := &Session{group: g, id: id}
	s.mu.acked, s.mu.finished = initialSequence(time.Now()), map[uint64]struct{}{}
	s.mu.next = s.mu.acked + 1
	return s
}

// initialSequence is the sequence before the first write of a session that is opened now. A cluster that has lost its
// last entries, or was restored, may reuse the id of a forgotten session whose owner still writes. Sequences that start
// at the current time tell the two apart: after the first write of the new session, those of the old one are too old.
func initialSequence(now time.Time) uint64 { return uint64(now.UnixMicro()) }

// Do sends a command that is applied exactly once, even if nodes and connections fail meanwhile, and returns its
// response. If ctx is done first, an error that matches [ErrUnknown] means that the command may have been applied; any
// other error means that it was not and never will be. After [ErrSessionExpired] the session cannot be used any more.
//
// The cluster deduplicates only the retries within one call of Do: calling Do again applies the command again. So give
// ctx a deadline that outlasts an outage. Without a deadline, Do times out after Options.Timeout.
func (s *Session) Do(ctx context.Context, command []byte) (Result, error) {
	return s.write(ctx, statemachine.Request{Command: command})
}

func (s *Session) write(ctx context.Context, request statemachine.Request) (Result, error) {
	ctx, cancel := s.group.withDeadline(ctx)
	defer cancel()
	sequence, err := s.acquireSequence(ctx)
	if err != nil {
		return Result{}, err
	}
	defer s.releaseSequence(sequence)
	return s.group.do(ctx, s.attemptsOf(request, sequence))
}

// attemptsOf returns the initial state of a write in the session.
func (s *Session) attemptsOf(request statemachine.Request, sequence uint64) attempts {
	if s.id == 0 {
		a := s.group.attemptsOf(request)
		a.once.wantsSession = true
		return a
	}
	return attempts{session: s, request: wire.Frame{Kind: wire.Write, Payload: request.Command,
		Request: wire.Request{Session: s.id, Sequence: sequence, Acked: s.acknowledged()}}}
}

// Close removes the session from the cluster. Writes in flight fail with [ErrSessionExpired], or with [ErrUnknown] if
// they may already have been applied. If Close fails, call it again.
func (s *Session) Close(ctx context.Context) error {
	s.mu.Lock()
	s.mu.closed = true
	isGone := s.mu.gone
	s.wakeLocked()
	s.mu.Unlock()
	if isGone {
		return nil
	}
	_, err := s.group.do(ctx, attempts{request: wire.Frame{Kind: wire.CloseSession,
		Request: wire.Request{Session: s.id}}})
	if err == nil {
		s.markGone()
	}
	return err
}

// acquireSequence returns the next sequence as soon as the window has room for it. ctx has a deadline.
func (s *Session) acquireSequence(ctx context.Context) (sequence uint64, err error) {
	for {
		s.mu.Lock()
		if s.mu.closed {
			s.mu.Unlock()
			return 0, &requestError{ErrSessionExpired, errSessionClosed}
		}
		if sequence, ok := s.nextLocked(sessionWindow); ok {
			s.mu.Unlock()
			return sequence, nil
		}
		if s.mu.moved == nil {
			s.mu.moved = make(chan struct{})
		}
		moved := s.mu.moved
		s.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
			return 0, &requestError{ErrUnavailable, fmt.Errorf("%w: session limit of %d pending writes reached; call Wait on the oldest write first",
				context.Cause(ctx), sessionWindow)}
		}
	}
}

// tryAcquireSequence returns the next sequence if it is at most window beyond the acknowledged one.
func (s *Session) tryAcquireSequence(window uint64) (sequence uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nextLocked(window)
}

func (s *Session) nextLocked(window uint64) (sequence uint64, ok bool) {
	if s.mu.next-s.mu.acked > window {
		return 0, false
	}
	s.mu.next++
	return s.mu.next - 1, true
}

// markGone records that the cluster does not know the session. Close must then not send the id, which may belong to
// another session by now.
func (s *Session) markGone() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.gone = true
}

func (s *Session) acknowledged() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.acked
}

// releaseSequence records that the write with this sequence was answered or abandoned.
func (s *Session) releaseSequence(sequence uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sequence != s.mu.acked+1 {
		s.mu.finished[sequence] = struct{}{}
		return
	}
	s.mu.acked++
	for {
		if _, ok := s.mu.finished[s.mu.acked+1]; !ok {
			break
		}
		s.mu.acked++
		delete(s.mu.finished, s.mu.acked)
	}
	s.wakeLocked()
}

func (s *Session) wakeLocked() {
	if s.mu.moved != nil {
		close(s.mu.moved)
		s.mu.moved = nil
	}
}

// Call sends a command that is applied exactly once; see [Session.Do].
func (s *Session) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	if request.IsRead {
		return s.group.Call(ctx, request)
	}
	r, err := s.write(ctx, request)
	return r.Answer, err
}
