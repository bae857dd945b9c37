package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/deadline"
)

// Group is one raft group of the cluster. Its methods may be called from any goroutine.
type Group struct {
	client *Client
	id     uint64
	leader route // for requests that the leader must answer
	near   route // for reads that any node can answer
}

func newGroup(c *Client, id uint64) *Group {
	g := &Group{client: c, id: id}
	g.leader.addresses, g.near.addresses = c.options.Addresses, c.options.Addresses
	g.leader.mu.preferred, g.near.mu.preferred = c.options.Addresses[0], c.options.Addresses[0]
	g.near.returns = true
	return g
}

// Write sends a command, which is applied at most once. A nil error means that it was applied and is on the disks of a
// majority. After an error that matches [ErrUnknown] it may or may not be applied. After any other error it was not
// applied and never will be. The command is not used after Write returns.
func (g *Group) Write(ctx context.Context, command []byte) (Result, error) {
	return g.do(ctx, attempts{request: wire.Frame{Kind: wire.Write, Payload: command}})
}

// Read sends a query, which is answered from a state as fresh as level requires. The query is not used after Read
// returns.
func (g *Group) Read(ctx context.Context, query []byte, level ReadLevel) (Result, error) {
	return g.do(ctx, attempts{request: wire.Frame{Kind: wire.Read, Payload: query,
		Request: wire.Request{Level: level.level, Bound: level.bound}}})
}

const (
	pauseFirst = 5 * time.Millisecond
	pauseMax   = 250 * time.Millisecond
)

// attempts is the state of a request across its retries.
type attempts struct {
	request wire.Frame
	session *Session // nil unless the request is a write in a session
	route   *route
	// maybeApplied is set when an earlier attempt may have been applied.
	maybeApplied bool
	lastErr      error // why the last attempt failed
}

// do sends a request until its outcome is known, cannot be known, or ctx ends.
func (g *Group) do(ctx context.Context, a attempts) (Result, error) {
	if err := g.prepare(&a); err != nil {
		return Result{}, err
	}
	ctx, cancel := g.withDeadline(ctx)
	defer cancel()
	return g.retry(ctx, a, g.attempt)
}

// prepare checks the size of a request, and sets its group and its route.
func (g *Group) prepare(a *attempts) error {
	if n, most := len(a.request.Payload), g.client.options.CommandBytes; n > most {
		return fmt.Errorf("%w: %d bytes, Options.CommandBytes is %d", ErrTooLarge, n, most)
	}
	a.request.Group = g.id
	a.route = &g.leader
	if a.request.Kind == wire.Read && a.request.Level >= wire.AtLeast {
		a.route = &g.near
		if g.near.isDue() {
			g.tryNearest(a.request)
		}
	}
	return nil
}

// tryNearest sends a copy of a read to the first node in the background. If that node answers, the route returns to it. The
// caller does not wait for the copy, so a first node that is still unreachable or lagging delays no read.
func (g *Group) tryNearest(request wire.Frame) {
	request.Payload = bytes.Clone(request.Payload) // the caller may reuse the payload after its read
	g.client.goUntilClose(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, returnAfter)
		defer cancel()
		p, err := g.client.peerAt(g.near.addresses[0])
		if err != nil || p == nil {
			return
		}
		if reply, err := p.roundTrip(ctx, request); err == nil && reply.Status == wire.OK {
			g.near.goBack()
		}
	})
}

// withDeadline gives a context a deadline if it has none.
func (g *Group) withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	if ctx == context.Background() { // any other context may carry values
		return g.client.deadlines.Context(), func() {}
	}
	return context.WithTimeout(ctx, g.client.options.Timeout)
}

// attempt sends a request once, or waits for the reply to one that was sent. done is false if the request should be
// retried.
type attempt func(ctx context.Context, a *attempts) (_ Result, done bool, _ error)

// retry makes attempts, with growing pauses, until the request is done or ctx ends. first makes the first attempt.
func (g *Group) retry(ctx context.Context, a attempts, first attempt) (Result, error) {
	try := first
	for pause := pauseFirst; ; pause = min(2*pause, pauseMax) {
		result, done, err := try(ctx, &a)
		if done {
			return result, err
		}
		try = g.attempt
		if !g.client.sleep(ctx, pause/2+rand.N(pause)) {
			return Result{}, a.finalError(ErrUnavailable, errors.Join(context.Cause(ctx), a.lastErr))
		}
	}
}

// attempt sends the request once, to the node that its route prefers. done is false if the request should be retried.
func (g *Group) attempt(ctx context.Context, a *attempts) (_ Result, done bool, _ error) {
	if ctx.Err() != nil { // this is not the node's fault, so the route stays
		return a.failed(errNotSent, false)
	}
	address := a.route.next()
	p, err := g.client.peerAt(address)
	if err != nil {
		return Result{}, true, a.finalError(ErrClosed, nil)
	}
	if a.session != nil { // a full session may have more to acknowledge by now
		a.request.Acked = a.session.acknowledged()
	}
	if p == nil { // too many hints
		a.route.leave(address)
		return Result{}, false, nil
	}
	reply, err := a.roundTrip(ctx, g, p)
	return g.handleResult(a, address, reply, err)
}

// handleResult updates the route from the reply or error of an attempt, and returns the outcome of the request if it is
// known.
func (g *Group) handleResult(a *attempts, address string, reply wire.Frame, err error) (_ Result, done bool, _ error) {
	route := a.route
	if err != nil {
		// A canceled request says nothing about the node, and neither does a retired connection: the next request opens a new one.
		if !errors.Is(err, context.Canceled) && !errors.Is(err, errRetired) {
			route.leave(address)
		}
		if refused, ok := errors.AsType[*refusedError](err); ok { // by the login
			return Result{}, true, a.finalError(ErrRefused, refused)
		}
		unsent := errors.Is(err, errNotSent)
		return a.failed(err, !unsent)
	}
	if reply.Kind == skipped {
		return Result{}, true, a.oversizedError(address)
	}
	if reply.Leader != "" && route == &g.leader {
		// Follow the leader hint, unless this client cannot reach the leader and this node has forwarded the request
		// successfully.
		if reply.Status != wire.OK || !g.client.avoids(reply.Leader) {
			route.prefer(reply.Leader)
		}
	}
	return a.handleStatus(route, address, reply)
}

// roundTrip sends the request to a node. A repeatable request waits at most Options.Timeout for that node: a stopped or
// partitioned node breaks no connection for many minutes.
func (a *attempts) roundTrip(ctx context.Context, g *Group, p *peer) (wire.Frame, error) {
	if !a.isRepeatable() {
		return p.roundTrip(ctx, a.request)
	}
	if !deadline.EndsWithin(ctx, p.options.Timeout) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.options.Timeout)
		defer cancel()
	}
	return g.hedged(ctx, a, p)
}

// isRepeatable reports whether the request may be sent again after any outcome.
func (a *attempts) isRepeatable() bool { return a.request.Kind != wire.Write || a.request.Session != 0 }

// failed records a failed attempt. The request is retried, unless it is a write outside a session that may have been
// applied.
func (a *attempts) failed(err error, mayBeApplied bool) (_ Result, done bool, _ error) {
	if mayBeApplied && a.request.Kind == wire.Write {
		if a.request.Session == 0 {
			return Result{}, true, &requestError{ErrUnknown, err}
		}
		a.maybeApplied = true
	}
	// Keep the more informative error. A dial that the context's deadline interrupts returns either of the two deadline
	// errors.
	saysLittle := err == errNotSent || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	if a.lastErr == nil || !saysLittle {
		a.lastErr = err
	}
	return Result{}, false, nil
}

// finalError returns the error with which a request is given up. It also matches ErrUnknown if an attempt may have been
// applied.
func (a *attempts) finalError(kind, detail error) error {
	err := kind
	if detail != nil {
		err = &requestError{kind, detail}
	}
	if a.maybeApplied {
		err = &requestError{ErrUnknown, err}
	}
	return err
}

// oversizedError returns the error of a request whose answer exceeded Options.ReplyBytes. A retry would not help.
func (a *attempts) oversizedError(address string) error {
	detail := fmt.Errorf("%s: the answer exceeds Options.ReplyBytes", address)
	if a.request.Kind != wire.Read {
		return &requestError{ErrUnknown, detail}
	}
	return &requestError{ErrTooLarge, detail}
}

func (a *attempts) handleStatus(route *route, address string, reply wire.Frame) (
	_ Result, done bool, _ error,
) {
	if reply.Status == wire.OK {
		return Result{Index: reply.Index, Answer: reply.Payload}, true, nil
	}
	detail := fmt.Errorf("%s: %s", address, reply.Payload)
	switch reply.Status {
	case wire.Refused:
		return Result{}, true, a.finalError(ErrRefused, &refusedError{address, string(reply.Payload)})
	case wire.TooLarge:
		return Result{}, true, a.finalError(ErrTooLarge, detail)
	case wire.SessionExpired, wire.SequenceTooOld: // too old: the id now belongs to another session, see initialSequence
		if a.session != nil {
			a.session.markGone()
		}
		return Result{}, true, a.finalError(ErrSessionExpired, detail)
	case wire.Overloaded, wire.DiskFull, wire.SessionFull:
		return a.failed(detail, false) // another node would answer the same, so wait
	case wire.NotLeader:
		if reply.Leader == "" {
			route.leave(address)
		}
		return a.failed(detail, false)
	case wire.NoLeader, wire.Closed, wire.Failed, wire.NoGroup, wire.Behind: // another node may do better
		route.leave(address)
		return a.failed(detail, false)
	}
	// The status is Unknown, or comes from a newer server: the write may have been applied.
	if reply.Leader == "" { // the node may be partitioned, and the next request would wait there just as long
		route.leave(address)
	}
	return a.failed(detail, true)
}

// route chooses the node for the next request. A group has one route to its leader, and one to the nearest node.
type route struct {
	addresses []string
	returns   bool // goes back to the first address after returnAfter
	mu        struct {
		sync.Mutex
		preferred string
		turn      int       // the current index into addresses
		left      time.Time // when the route last left a node, or last retried the first one
	}
}

// returnAfter is how long a route avoids the first node before it tries that node again.
const returnAfter = 10 * time.Second

func (r *route) next() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.preferred
}

// isDue reports whether it is time to retry the first node. Only one caller per returnAfter gets true.
func (r *route) isDue() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.returns || r.mu.preferred == r.addresses[0] || time.Since(r.mu.left) < returnAfter {
		return false
	}
	r.mu.left = time.Now()
	return true
}

// goBack makes the first node the preferred one again.
func (r *route) goBack() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.preferred, r.mu.turn = r.addresses[0], 0
}

// other returns the configured address after the given one, or "" if there is no other.
func (r *route) other(address string) string {
	at := slices.Index(r.addresses, address)
	next := r.addresses[(at+1)%len(r.addresses)]
	if next == address {
		return ""
	}
	return next
}

func (r *route) prefer(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.preferred = address
}

// leave switches to the next node, unless another request has already moved the route away from address.
func (r *route) leave(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.preferred != address {
		return
	}
	r.mu.left = time.Now()
	for range r.addresses {
		r.mu.turn = (r.mu.turn + 1) % len(r.addresses)
		r.mu.preferred = r.addresses[r.mu.turn]
		if r.mu.preferred != address {
			return
		}
	}
}
