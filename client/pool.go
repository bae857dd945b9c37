package client

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
)

const (
	// poolMax limits the active sessions per group. Most clients need one. Another is opened when all windows are full, because
	// of many concurrent writes, large responses, or an old write that is still pending.
	poolMax = 8
	// maxIdle is how long a session may be idle before the pool stops using it. The cluster may evict an idle session, and if the
	// expiry reply is then lost, the write's outcome is unknown. Nodes avoid evicting a session for twice this time.
	maxIdle = time.Minute
	// windowBytes limits the total response size in a session's window, to half of what the cluster retains per session.
	windowBytes = 512 << 10
	// closeTimeout limits the wait for sessions to close. A session that stays open eventually expires.
	closeTimeout = 500 * time.Millisecond
)

// sessionPools holds the sessions that the client opens implicitly.
type sessionPools struct {
	mu      sync.Mutex // also guards the pools, their sessions and their tickets
	byGroup map[uint64]*sessionPool
	swept   time.Time
	closed  bool // set before Close waits for the client's goroutines; no more may be started
}

// sessionPool holds the sessions of one group.
type sessionPool struct {
	group         *Group
	sessions      []*pooledSession // active sessions, oldest first
	opening       *opening         // the open request in progress, or nil
	responseBytes int              // moving average of the response size
}

type pooledSession struct {
	*Session
	pool      *sessionPool
	used      time.Time // when the session was opened, or its latest applied write started
	writes    int       // number of unreleased tickets
	isRetired bool      // removed from the pool; closed after its last write
	isExpired bool      // expired in the cluster, so its ID may have been reused
}

// opening is one attempt to open a session. All writes that need the session wait for it.
type opening struct {
	done    chan struct{}
	err     error
	isFinal bool // err is not retryable
}

// ticket is a write's reservation of a sequence number in a pooled session.
type ticket struct {
	session    *pooledSession
	sequence   uint64
	acquired   time.Time
	isReleased bool
}

// acquire returns a ticket, or an opening to wait for. If needsIdle is set, it selects a session without pending writes.
func (ps *sessionPools) acquire(g *Group, needsIdle bool) (*ticket, *opening, error) {
	now := time.Now()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.closed {
		return nil, nil, ErrClosed
	}
	if now.Sub(ps.swept) > maxIdle {
		ps.sweepLocked(now)
	}
	id := max(g.id, 1) // 0 is an alias for group 1
	p := ps.byGroup[id]
	if p == nil {
		p = &sessionPool{group: g}
		ps.byGroup[id] = p
	}
	p.retireUnusedLocked(now)
	window := uint64(1)
	if !needsIdle {
		window = uint64(1 + windowBytes/(1+p.responseBytes))
	}
	for _, s := range p.sessions {
		if sequence, ok := s.window.TryAcquire(window); ok {
			s.writes++
			return &ticket{session: s, sequence: sequence, acquired: now}, nil, nil
		}
	}
	if p.opening == nil {
		p.opening = &opening{done: make(chan struct{})}
		g.client.goroutines.Go(p.open)
	}
	return nil, p.opening, nil
}

// sweepLocked frees the sessions and the pools of groups that the client no longer writes to.
func (ps *sessionPools) sweepLocked(now time.Time) {
	ps.swept = now
	for id, p := range ps.byGroup {
		if p.retireUnusedLocked(now); len(p.sessions) == 0 && p.opening == nil {
			delete(ps.byGroup, id)
		}
	}
}

// close makes acquire fail from now on, and returns the sessions of all pools.
func (ps *sessionPools) close() (sessions []*pooledSession) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.byGroup {
		sessions, p.sessions = append(sessions, p.sessions...), nil
	}
	ps.closed = true
	return sessions
}

// open makes one attempt to open a session. It uses its own context, because one write may be canceled while others still wait.
func (p *sessionPool) open() {
	g := p.group
	ctx, cancel := context.WithTimeout(g.client.closing, g.client.options.Timeout)
	defer cancel()
	a := attempts{request: wire.Frame{Kind: wire.OpenSession, Request: wire.Request{Group: g.id}}, picker: &g.leader}
	var s *Session
	r, done, err := g.attempt(ctx, &a)
	if done && err == nil {
		s, err = newSession(g, r)
	}
	g.client.pools.mu.Lock()
	defer g.client.pools.mu.Unlock()
	if s == nil {
		p.opening.err, p.opening.isFinal = cmp.Or(err, a.lastErr, errNotSent), done
	} else {
		if len(p.sessions) == poolMax {
			p.sessions[0].retireLocked()
		}
		p.sessions = append(p.sessions, &pooledSession{Session: s, pool: p, used: time.Now()})
	}
	close(p.opening.done)
	p.opening = nil
}

func (p *sessionPool) retireUnusedLocked(now time.Time) {
	for i := len(p.sessions) - 1; i >= 0; i-- {
		if s := p.sessions[i]; now.Sub(s.used) > maxIdle {
			s.retireLocked()
		}
	}
}

// retireLocked removes the session from its pool. Pending writes continue.
func (s *pooledSession) retireLocked() {
	if i := slices.Index(s.pool.sessions, s); i >= 0 {
		s.pool.sessions, s.isRetired = slices.Delete(s.pool.sessions, i, i+1), true
		s.closeIfDoneLocked()
	}
}

func (s *pooledSession) closeIfDoneLocked() {
	if c := s.group.client; s.isRetired && s.writes == 0 && !s.isExpired && !c.pools.closed {
		c.goroutines.Go(func() { c.closeSessions(s) })
	}
}

// closeSessions makes one best-effort attempt to close the sessions, using only existing connections.
func (c *Client) closeSessions(sessions ...*pooledSession) {
	ctx, cancel := context.WithTimeout(c.closing, closeTimeout)
	defer cancel()
	var flights []flight
	for _, s := range sessions {
		if p := c.connectedPeer(s.group.leader.next()); p != nil {
			request := wire.Frame{Kind: wire.CloseSession, Request: wire.Request{Group: s.group.id, Session: s.id}}
			if f, err := p.send(ctx, request, nil); err == nil {
				flights = append(flights, f)
			}
		}
	}
	for _, f := range flights {
		_, _ = f.wait(ctx, nil)
	}
}

// observe updates the session's state from a reply to the write. t may be nil.
func (t *ticket) observe(reply *wire.Frame) {
	if t == nil {
		return
	}
	s := t.session
	s.group.client.pools.mu.Lock()
	defer s.group.client.pools.mu.Unlock()
	if t.isReleased { // observeEarly has handled this reply
		return
	}
	switch reply.Status {
	case wire.OK:
		s.pool.responseBytes += (len(reply.Payload) - s.pool.responseBytes) / 16
		if t.acquired.After(s.used) {
			s.used = t.acquired
		}
	case wire.SessionExpired, wire.SequenceTooOld:
		s.isExpired = true
		s.retireLocked()
	}
}

// release lets the session acknowledge the sequence number, which must not be sent again. It is idempotent.
func (t *ticket) release() {
	s := t.session
	s.group.client.pools.mu.Lock()
	defer s.group.client.pools.mu.Unlock()
	if !t.isReleased {
		t.isReleased = true
		s.writes--
		s.window.Finished(t.sequence)
		s.closeIfDoneLocked()
	}
}
