package client

import (
	"context"
	"errors"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/statemachine"
)

// Call and Start send writes through implicit sessions (pool.go). Exactly-once semantics rest on one invariant: a write keeps its
// session and sequence number while an attempt is in flight or may have been applied. After an attempt that was definitely not
// applied, it releases them and the next attempt acquires new ones. An expired or full session therefore only requires a retry.

// onceWrite is the session state of a write sent by Call or Start. It is zero for other requests.
type onceWrite struct {
	wantsSession bool
	needsIdle    bool    // set after SessionFull; a session without pending writes is never full
	lost         int     // number of sessions that expired during this write
	ticket       *ticket // nil between attempts that were not applied
}

// maxLostSessions is the number of expired sessions after which a write is sent without one. A group with too many clients may
// evict every session before its first write.
const maxLostSessions = 3

func (w *onceWrite) loseSession() {
	w.lost++
	w.wantsSession = w.lost < maxLostSessions
}

// joinSession assigns a session and a sequence number to a write that needs them. ok is false if no session could be opened; the
// write is then retried unless an error is returned.
func (g *Group) joinSession(ctx context.Context, a *attempts) (ok bool, _ error) {
	if !a.once.wantsSession || a.once.ticket != nil {
		return true, nil
	}
	for {
		t, o, err := g.client.pools.acquire(g, a.once.needsIdle)
		if err != nil {
			return false, err
		}
		if t != nil {
			a.once.ticket, a.session = t, t.session.Session
			a.request.Session, a.request.Sequence, a.request.Acked = a.session.id, t.sequence, a.session.window.Acknowledged()
			return true, nil
		}
		select {
		case <-o.done:
		case <-ctx.Done():
			_, _, _ = a.failed(errNotSent, false)
			return false, nil
		}
		if rejection, ok := errors.AsType[*statemachine.Error](o.err); ok && rejection.Code() == "NOPERM" {
			a.once.wantsSession = false // the write is rejected too, with an error that names the actual command
			return true, nil
		}
		if o.isFinal {
			return false, o.err
		}
		if o.err != nil {
			_, _, _ = a.failed(o.err, false)
			return false, nil
		}
	}
}

// leaveSession releases the sequence number acquired by joinSession, if any.
func (a *attempts) leaveSession() {
	if t := a.once.ticket; t != nil {
		t.release()
		a.once.ticket, a.session = nil, nil
		a.request.Session, a.request.Sequence, a.request.Acked = 0, 0, 0
	}
}

// observeEarly handles the reply to Start's first attempt, and releases the sequence number unless a retry needs it. This lets
// the session's window advance even if Wait is called late or never. t may be nil.
func (t *ticket) observeEarly(reply *wire.Frame) {
	if t != nil && (reply.Status == wire.OK || !mayBeApplied(*reply, nil)) {
		t.observe(reply)
		t.release()
	}
}
