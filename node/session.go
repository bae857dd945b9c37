package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/idempotency"
)

// Session provides exactly-once commands. It numbers each command and retries it while the outcome is unknown. The
// group deduplicates retries and returns the cached response. The caller therefore gets a definite outcome unless
// it stops waiting or the session expires. A Session is safe for concurrent use.
//
// A session expires after an hour without commands; there is no keepalive. A group also evicts its least recently
// used session when it has 4,096 sessions. That limit grows on demand to 65,536 if all members set
// [Options.Commands] and run release 0.3 or later. A server also evicts sessions to stay within its memory limit.
//
// Concurrent commands in one session may be applied in any order, because a retry does not block later commands. To
// order two commands, wait for the first response before sending the second command.
type Session struct {
	group *Group
	id    uint64
	room  chan struct{} // holds a token when the window may have room

	mu       sync.Mutex // guards the rest
	next     uint64     // the sequence of the next command
	acked    uint64     // the commands up to here have ended
	finished [apply.SessionWindow]bool
	closed   bool
}

// OpenSession opens a session. It retries unknown outcomes until ctx is done. Any unused sessions that the retries
// create expire automatically.
func (g *Group) OpenSession(ctx context.Context) (*Session, error) {
	result, _, err := g.proposeSystem(ctx, apply.OpenSession())
	if err != nil {
		return nil, fmt.Errorf("node: open session: %w", err)
	}
	id, err := apply.ParseSession(result.Answer)
	if err != nil {
		return nil, fmt.Errorf("node: open session: %w", err)
	}
	// After a recovery or a restore, a client may still use a forgotten session with the same id. Sequences start at the
	// current time to tell the two apart: the new session acknowledges all sequences of the old one from the start.
	acked := uint64(time.Now().UnixMicro())
	return &Session{group: g, id: id, next: acked + 1, acked: acked, room: make(chan struct{}, 1)}, nil
}

// CloseSession closes the session with the given ID, which may have been opened on any node. It is not an error if
// the session does not exist. A session that belongs to a user of package server is not affected.
func (g *Group) CloseSession(ctx context.Context, id uint64) error {
	if _, _, err := g.proposeSystem(ctx, apply.CloseSession(id)); err != nil {
		return fmt.Errorf("node: close session %d: %w", id, err)
	}
	return nil
}

// proposeSystem replicates a system command that is harmless when applied twice. It retries until the outcome is known
// or ctx ends. The error is that of the last submission; uncertain reports that an earlier one may have been applied.
func (g *Group) proposeSystem(ctx context.Context, command []byte) (result Result, uncertain bool, err error) {
	for {
		c := newSystemCall(g, command)
		c.User = idempotency.UserFromContext(ctx)
		result, err = g.submitAndWait(ctx, c)
		if OutcomeOf(err) != Unknown || ctx.Err() != nil {
			return result, uncertain, err
		}
		uncertain = true
	}
}

// ID returns the session's ID. IDs are never reused, unless a restore or a quorum-loss recovery discards log entries.
func (s *Session) ID() uint64 { return s.id }

// Propose replicates a command and returns the state machine's response. It retries while the outcome is unknown,
// and never applies the command more than once. The node takes ownership of the command slice.
//
// Propose blocks while the group is at its in-flight limit or the session's window is full. The window spans 1,024
// commands, starting at the oldest unfinished command. If ctx is done first, pass the error to [OutcomeOf] to check
// whether the command may have been applied. After [ErrSessionExpired], the session is unusable.
func (s *Session) Propose(ctx context.Context, command []byte) (Result, error) {
	c, err := s.call(ctx, command)
	if err != nil {
		return Result{}, err
	}
	return s.group.submitAndWait(ctx, c)
}

// Go is the asynchronous form of [Session.Propose]; use [Call.Wait] to get the result. Go blocks only while the
// session's window is full, or until ctx is done. If the group is at its in-flight limit, the command is rejected
// immediately. The command is retried until its outcome is known or the context passed to Wait is done.
func (s *Session) Go(ctx context.Context, command []byte) Call {
	c, err := s.call(ctx, command)
	if err != nil {
		c = newCall(s.group, command)
		c.Reject(err)
		return c.asCall()
	}
	return s.group.submit(c).asCall()
}

// Close closes the session. Commands still in flight fail.
func (s *Session) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.signal()
	return s.group.CloseSession(ctx, s.id)
}

// call makes the call of the next command, as soon as the window has room for it.
func (s *Session) call(ctx context.Context, command []byte) (*pooledCall, error) {
	for {
		s.mu.Lock()
		if s.closed {
			s.mu.Unlock()
			s.signal() // wakes the next waiter, which fails too
			return nil, ErrSessionExpired
		}
		if s.next-s.acked <= apply.SessionWindow {
			c := newSessionCall(s.group, command, drive.SessionCall{ID: s.id, Sequence: s.next,
				Acked: s.acked, Owner: sessionOwner{s}})
			s.next++
			s.mu.Unlock()
			s.signal() // the next waiter may fit too
			return c, nil
		}
		s.mu.Unlock()
		select {
		case <-s.room:
		case <-ctx.Done():
			return nil, capacityError(ctx, fmt.Sprintf("the session has %d commands in flight", apply.SessionWindow))
		}
	}
}

// signal wakes one of the calls that wait for the window.
func (s *Session) signal() { signal(s.room) }

// sessionOwner is what package drive sees of a Session.
type sessionOwner struct{ *Session }

// Finished records that no caller will ask for the answer to a command again.
func (s sessionOwner) Finished(sequence uint64) {
	s.mu.Lock()
	s.finished[sequence%apply.SessionWindow] = true
	before := s.acked
	for place := &s.finished[(s.acked+1)%apply.SessionWindow]; *place; {
		*place = false
		s.acked++
		place = &s.finished[(s.acked+1)%apply.SessionWindow]
	}
	moved := s.acked != before
	s.mu.Unlock()
	if moved {
		s.signal()
	}
}

// Acknowledged returns the sequence up to which all commands have ended.
func (s sessionOwner) Acknowledged() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.acked
}
