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
	leader route // for what the leader has to answer
	near   route // for what any node can answer
}

func newGroup(c *Client, id uint64) *Group {
	g := &Group{client: c, id: id}
	g.leader.addresses, g.near.addresses = c.options.Addresses, c.options.Addresses
	g.leader.mu.preferred, g.near.mu.preferred = c.options.Addresses[0], c.options.Addresses[0]
	g.near.returns = true
	return g
}

// Write has a command applied, once. A nil error means that it is, and that it is on the disks of
// a majority; an error that matches [ErrUnknown] leaves it open; any other means that it is not and
// never will be. The command is not used after Write returns.
func (g *Group) Write(ctx context.Context, command []byte) (Result, error) {
	return g.do(ctx, attempts{request: wire.Frame{Kind: wire.Write, Payload: command}})
}

// Read has a query answered from a state as fresh as level says. The query is not used after Read
// returns.
func (g *Group) Read(ctx context.Context, query []byte, level ReadLevel) (Result, error) {
	return g.do(ctx, attempts{request: wire.Frame{Kind: wire.Read, Payload: query,
		Request: wire.Request{Level: level.level, Bound: level.bound}}})
}

const (
	pauseFirst = 5 * time.Millisecond
	pauseMax   = 250 * time.Millisecond
)

// attempts is what is known about a request that is sent until it has an outcome.
type attempts struct {
	request wire.Frame
	session *Session // of a write in one
	route   *route
	// open is set when an earlier attempt may have been applied.
	open bool
	last error // why the last one was not
}

// do sends a request until its outcome is known, cannot be known, or ctx ends.
func (g *Group) do(ctx context.Context, a attempts) (Result, error) {
	if err := g.prepare(&a); err != nil {
		return Result{}, err
	}
	ctx, cancel := g.bound(ctx)
	defer cancel()
	return g.repeat(ctx, a, g.attempt)
}

// prepare completes a request of the group.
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
		p, err := g.client.node(g.near.addresses[0])
		if err != nil || p == nil {
			return
		}
		if reply, err := p.roundTrip(ctx, request); err == nil && reply.Status == wire.OK {
			g.near.goBack()
		}
	})
}

// bound gives a context a deadline if it has none.
func (g *Group) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	if ctx == context.Background() { // any other one may have values
		return g.client.deadlines.Context(), func() {}
	}
	return context.WithTimeout(ctx, g.client.options.Timeout)
}

// attempt sends a request once, or ends one that was sent; done says that it has its outcome.
type attempt func(ctx context.Context, a *attempts) (_ Result, done bool, _ error)

// repeat sends a request until it has its outcome, the first time by an attempt of its own.
func (g *Group) repeat(ctx context.Context, a attempts, first attempt) (Result, error) {
	try := first
	for pause := pauseFirst; ; pause = min(2*pause, pauseMax) {
		result, done, err := try(ctx, &a)
		if done {
			return result, err
		}
		try = g.attempt
		if !g.client.sleep(ctx, pause/2+rand.N(pause)) {
			return Result{}, a.end(ErrUnavailable, errors.Join(context.Cause(ctx), a.last))
		}
	}
}

// attempt sends the request once; done says that it has its outcome.
func (g *Group) attempt(ctx context.Context, a *attempts) (_ Result, done bool, _ error) {
	if ctx.Err() != nil { // which says nothing about the node
		return a.failed(errNotSent, false)
	}
	address := a.route.next()
	p, err := g.client.node(address)
	if err != nil {
		return Result{}, true, a.end(ErrClosed, nil)
	}
	if a.session != nil { // what fills the session may be acknowledged by now
		a.request.Acked = a.session.acknowledged()
	}
	if p == nil { // too many hints
		a.route.leave(address)
		return Result{}, false, nil
	}
	reply, err := a.roundTrip(ctx, g, p)
	return g.judge(a, address, reply, err)
}

// judge turns a reply, or why there is none, into the outcome of a request if that is known now.
func (g *Group) judge(a *attempts, address string, reply wire.Frame, err error) (_ Result, done bool, _ error) {
	route := a.route
	if err != nil {
		// A canceled request says nothing about the node, and neither does a retired connection: the next request opens a new one.
		if !errors.Is(err, context.Canceled) && !errors.Is(err, errRetired) {
			route.leave(address)
		}
		if refused, ok := errors.AsType[*refusedError](err); ok { // by the login
			return Result{}, true, a.end(ErrRefused, refused)
		}
		unsent := errors.Is(err, errNotSent)
		return a.failed(err, !unsent)
	}
	if reply.Kind == skipped {
		return Result{}, true, a.unread(address)
	}
	if reply.Leader != "" && route == &g.leader {
		// A node that answers for a leader which only this client does not reach is the better one.
		if reply.Status != wire.OK || !g.client.avoids(reply.Leader) {
			route.prefer(reply.Leader)
		}
	}
	return a.judgeReply(route, address, reply)
}

// roundTrip sends the request to a node. One that can be sent again does not wait longer than
// Options.Timeout for a node that says nothing: the node may be stopped or cut off, which breaks no
// connection for many minutes.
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

// failed notes an attempt without an outcome. A request that can be repeated will be.
func (a *attempts) failed(err error, mayBeApplied bool) (_ Result, done bool, _ error) {
	if mayBeApplied && a.request.Kind == wire.Write {
		if a.request.Session == 0 {
			return Result{}, true, &requestError{ErrUnknown, err}
		}
		a.open = true
	}
	// A dial that the end of the context has cut short may say either of the two errors, by chance.
	saysLittle := err == errNotSent || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	if a.last == nil || !saysLittle {
		a.last = err
	}
	return Result{}, false, nil
}

// end is the error of a request that is given up for a reason.
func (a *attempts) end(kind, detail error) error {
	err := kind
	if detail != nil {
		err = &requestError{kind, detail}
	}
	if a.open {
		err = &requestError{ErrUnknown, err}
	}
	return err
}

// unread is the error of a request whose answer was larger than this client takes; it would be so again.
func (a *attempts) unread(address string) error {
	detail := fmt.Errorf("%s: the answer exceeds Options.ReplyBytes", address)
	if a.request.Kind != wire.Read {
		return &requestError{ErrUnknown, detail}
	}
	return &requestError{ErrTooLarge, detail}
}

func (a *attempts) judgeReply(route *route, address string, reply wire.Frame) (
	_ Result, done bool, _ error,
) {
	if reply.Status == wire.OK {
		return Result{Index: reply.Index, Answer: reply.Payload}, true, nil
	}
	detail := fmt.Errorf("%s: %s", address, reply.Payload)
	switch reply.Status {
	case wire.Refused:
		return Result{}, true, a.end(ErrRefused, &refusedError{address, string(reply.Payload)})
	case wire.TooLarge:
		return Result{}, true, a.end(ErrTooLarge, detail)
	case wire.SessionExpired, wire.SequenceTooOld: // too old: another session has the id, see beforeFirst
		if a.session != nil {
			a.session.forget()
		}
		return Result{}, true, a.end(ErrSessionExpired, detail)
	case wire.Overloaded, wire.DiskFull, wire.SessionFull:
		return a.failed(detail, false) // the same anywhere: it passes, or it does not
	case wire.NotLeader:
		if reply.Leader == "" {
			route.leave(address)
		}
		return a.failed(detail, false)
	case wire.NoLeader, wire.Closed, wire.Failed, wire.NoGroup, wire.Behind: // another node may have one
		route.leave(address)
		return a.failed(detail, false)
	}
	// Unknown, or a status of a newer server, of which nothing can be assumed.
	if reply.Leader == "" { // the node may be cut off, and the next request would wait there just as long
		route.leave(address)
	}
	return a.failed(detail, true)
}

// route is where the next request of a kind goes.
type route struct {
	addresses []string
	returns   bool // goes back to the first address after returnAfter
	mu        struct {
		sync.Mutex
		preferred string
		turn      int       // walks through addresses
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

// other returns the configured address after one, "" when there is no other.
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

// leave goes to another node if address is still the one in use.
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
