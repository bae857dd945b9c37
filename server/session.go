package server

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/statemachine"
)

// Session returns a caller that works like [Server.Call], but applies each write exactly once, as the Go client does. It resends a
// write that a leader change has interrupted, so the outcome is unknown only if the call times out, the node stops, or the
// session is evicted between two attempts. Concurrent writes may be applied in any order.
//
// The server has one session per shard. It opens the session on first use, and replaces it when it has expired.
func (s *Server) Session() statemachine.Caller {
	return groupCaller{server: s, id: backend.FirstGroup, hasSession: true}
}

// sessionTable holds the sessions of Server.Session by group ID.
type sessionTable struct {
	mu      sync.Mutex
	byGroup map[uint64]*groupSession
}

func (t *sessionTable) of(g *node.Group) *groupSession {
	t.mu.Lock()
	defer t.mu.Unlock()
	// A shard that has moved to or from this node may have a new Group.
	if s := t.byGroup[g.ID()]; s != nil && s.group == g {
		return s
	}
	if t.byGroup == nil {
		t.byGroup = map[uint64]*groupSession{}
	}
	s := &groupSession{group: g, opening: make(chan struct{}, 1)}
	t.byGroup[g.ID()] = s
	return s
}

// groupSession is a session that is opened on demand.
type groupSession struct {
	group   *node.Group
	current atomic.Pointer[node.Session]
	// opening is held while the session is opened. Unlike a mutex, it lets a waiting write time out.
	opening chan struct{}
}

func (s *groupSession) propose(ctx context.Context, command []byte) (node.Result, error) {
	for {
		session, err := s.open(ctx)
		if err != nil {
			return node.Result{}, noSessionError{err}
		}
		result, err := session.Propose(ctx, command)
		if !errors.Is(err, node.ErrSessionExpired) {
			return result, err
		}
		s.current.CompareAndSwap(session, nil)
		// A new session cannot deduplicate an earlier attempt that may have been applied.
		if node.OutcomeOf(err) != node.NotApplied {
			return result, err
		}
	}
}

// open returns the current session, and opens one if there is none.
func (s *groupSession) open(ctx context.Context) (*node.Session, error) {
	if session := s.current.Load(); session != nil {
		return session, nil
	}
	select {
	case s.opening <- struct{}{}:
		defer func() { <-s.opening }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if session := s.current.Load(); session != nil {
		return session, nil
	}
	session, err := s.group.OpenSession(ctx)
	s.current.Store(session)
	return session, err
}

// noSessionError reports that a write was not proposed, whatever the outcome of the attempt to open its session.
type noSessionError struct{ error }

func (e noSessionError) Unwrap() error { return e.error }

// Advice is called by node.AdviceOf.
func (e noSessionError) Advice() node.Advice {
	if a := node.AdviceOf(e.error); a.Outcome == node.NotApplied {
		return a
	}
	return node.Advice{Outcome: node.NotApplied, RetrySafe: true, Ask: node.RetryOnAnyNode}
}
