package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
)

// Session makes commands apply exactly once. The group keeps the responses until the session has
// acknowledged them, so a command whose outcome is unknown is simply sent again. An outcome that would
// be Unknown outside a session therefore becomes definite, as long as the caller waits and the session
// has not expired. It is safe for concurrent use.
//
// A session expires when it is not used for an hour, or when the group has too many and this is the
// least recently used one. A group keeps 4,096 sessions. It keeps up to 65,536 if that many are in use, and
// if all members have [Options.Commands] and a release that supports it. Using a session keeps it alive; nothing else does.
//
// Commands of a session may be in flight together. They are then applied in any order, because one
// that is sent again does not hold up the others: a caller that needs an order waits for the response first.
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

// OpenSession opens a session of the group. It asks again while the outcome is not known, until ctx is done; a session
// that was opened without the response arriving here expires automatically.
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

// CloseSession closes a session by its id, wherever it was opened. Closing one that does not exist
// (any more) is not an error.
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
		result, err = g.submitAndWait(ctx, newSystemCall(g, command))
		if OutcomeOf(err) != Unknown || ctx.Err() != nil {
			return result, uncertain, err
		}
		uncertain = true
	}
}

// ID returns the id of the session. The group never reuses an id, unless it has lost entries in a recovery or a
// restore.
func (s *Session) ID() uint64 { return s.id }

// Propose replicates a command and returns the state machine's response. It sends the command again for as long as its
// outcome is unknown, and the command is applied once whatever happens. The node takes ownership of the command's
// memory.
//
// It waits while 1,024 commands of the session are in flight (counted from the oldest one that has
// not ended), and while the group is at its in-flight limit. When ctx is done, the error tells whether the command
// may have been applied. [ErrSessionExpired] ends the session.
func (s *Session) Propose(ctx context.Context, command []byte) (Result, error) {
	c, err := s.call(ctx, command)
	if err != nil {
		return Result{}, err
	}
	return s.group.submitAndWait(ctx, c)
}

// Go is Propose without waiting for the response. It waits only for the session's window, at most until ctx is done; if the
// group is at its in-flight limit, the command is rejected at once. [Call.Wait] returns the outcome. The command is sent again until
// its outcome is definite or Wait gives up.
func (s *Session) Go(ctx context.Context, command []byte) Call {
	c, err := s.call(ctx, command)
	if err != nil {
		c = newCall(s.group, command)
		c.Reject(err)
		return c.handle()
	}
	return s.group.submit(c).handle()
}

// Close closes the session. Commands of it that are still in flight end with an error.
func (s *Session) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.signal()
	return s.group.CloseSession(ctx, s.id)
}

// GoSession queues a command of a session whose sequence numbers a remote client assigns. As with [Session.Go], the
// command is sent again if needed, and rejected at once if the group is at its in-flight limit. The caller gives each command its own
// sequence, at most 1,024 beyond acked, and repeats a command under the same sequence. acked says that all responses up
// to that sequence have arrived. The first sequence should come from the time, as in a [Session].
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (g *Group) GoSession(session, sequence, acked uint64, command []byte) Call {
	c := newSessionCall(g, command, drive.SessionCall{ID: session, Sequence: sequence, Acked: acked})
	if session == 0 {
		c.Reject(ErrSessionExpired)
		return c.handle()
	}
	return g.submit(c).handle()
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

func newSessionCall(g *Group, command []byte, session drive.SessionCall) *pooledCall {
	c := &struct {
		pooledCall
		session drive.SessionCall
	}{session: session}
	c.init(g, command, make(chan struct{}, 1))
	c.Retry, c.Session = true, &c.session
	return &c.pooledCall
}
