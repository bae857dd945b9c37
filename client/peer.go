package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// errNotSent marks an attempt that cannot have been applied: the request was not sent, or the node refused it before it looked
// at the command.
var errNotSent = errors.New("not sent")

// peer is a node with at most one connection that takes requests. A request opens a new connection if there is none, or if the
// last one broke or was retired.
type peer struct {
	address string
	options Options
	window  chan struct{} // one token for each request under way

	dialing chan struct{}   // one token: held while a connection is made
	ended   context.Context // of the client; canceled by Close

	hasBeenSilent atomic.Bool // silent is set
	mu            struct {
		sync.Mutex
		conn *connection // nil before the first request
		// retired connections get no new requests, and stay open for the answers that are due.
		retired []*connection
		closed  bool
		// failures counts the dials that failed, failure is why the last one did.
		failures int
		failure  error
		silent   time.Time // when a dial or a connection ended without a word of the node
	}
}

func newPeer(ended context.Context, address string, o Options) *peer {
	return &peer{address: address, options: o, window: make(chan struct{}, o.Inflight),
		dialing: make(chan struct{}, 1), ended: ended}
}

// roundTrip sends a request and waits for its reply. An error that matches errNotSent is definite;
// after any other the node may have got the request.
func (p *peer) roundTrip(ctx context.Context, request wire.Frame) (wire.Frame, error) {
	f, err := p.send(ctx, request)
	if err != nil {
		return wire.Frame{}, err
	}
	return p.wait(ctx, f, nil)
}

// trySend sends a request if the node takes it at once.
func (p *peer) trySend(request wire.Frame) (flight, bool) {
	conn, err := p.current()
	if conn == nil || err != nil {
		return flight{}, false
	}
	select {
	case p.window <- struct{}{}:
	default:
		return flight{}, false
	}
	f, err := conn.send(noTime, request, p.window)
	if err != nil {
		<-p.window
	}
	return f, err == nil
}

// noTime is a context that has ended.
var noTime = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// send gives a request to the node as soon as the window has room for it. An error matches errNotSent.
func (p *peer) send(ctx context.Context, request wire.Frame) (flight, error) {
	if ctx.Err() != nil { // select takes any of two that are ready
		return flight{}, fmt.Errorf("%w to %s: %w", errNotSent, p.address, context.Cause(ctx))
	}
	select {
	case p.window <- struct{}{}:
	case <-ctx.Done():
		return flight{}, fmt.Errorf("%w to %s: %w", errNotSent, p.address, context.Cause(ctx))
	}
	conn, err := p.connect(ctx)
	if err != nil {
		<-p.window
		return flight{}, fmt.Errorf("%w: %w", errNotSent, err)
	}
	f, err := conn.send(ctx, request, p.window)
	if err != nil {
		<-p.window
	}
	return f, err
}

// wait returns the reply to a request that was sent; see flight.wait.
func (p *peer) wait(ctx context.Context, f flight, late <-chan struct{}) (wire.Frame, error) {
	reply, err := f.wait(ctx, late)
	if isSilent := errors.Is(err, errSilent); isSilent || err == nil && p.hasBeenSilent.Load() {
		p.noteSilence(isSilent)
	}
	if err == nil && reply.Status == wire.Closed {
		p.retire(f.conn) // the node is stopping, and may not read further requests: their outcome would be unknown
	}
	if err == nil && p.options.hasLogin() && isForgotten(&reply) {
		// Log in on a new connection: here the login would delay the requests after it, and the node closes a connection after a
		// few failed logins.
		p.retire(f.conn)
		return wire.Frame{}, fmt.Errorf("%w: %w: %s asks for a login again", errNotSent, errRetired, p.address)
	}
	return reply, err
}

// connect returns the connection, a new one when there is none or it broke.
func (p *peer) connect(ctx context.Context) (*connection, error) {
	if conn, err := p.current(); conn != nil || err != nil {
		return conn, err
	}
	before, _ := p.failed()
	select {
	case p.dialing <- struct{}{}:
		defer func() { <-p.dialing }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if conn, err := p.current(); conn != nil || err != nil {
		return conn, err // another request made it
	}
	if n, err := p.failed(); n != before {
		return nil, err // another request has tried meanwhile: to do so in turns would use up the time
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.ended, cancel)()
	begun := time.Now()
	socket, err := p.options.dial(ctx, p.address, dialTime(p.options.Timeout))
	if err != nil {
		p.noteFailure(ctx, err, time.Since(begun))
		return nil, err
	}
	latency := time.Since(begun)
	if err := p.options.logIn(ctx, socket); err != nil {
		_ = socket.Close()
		p.noteFailure(ctx, err, time.Since(begun))
		return nil, err
	}
	conn := newConnection(socket, p.options, latency)
	p.mu.Lock()
	closed, old := p.mu.closed, p.mu.conn
	p.mu.conn = conn
	p.mu.Unlock()
	if old != nil {
		old.close()
	}
	if closed { // meanwhile
		conn.close()
		return nil, ErrClosed
	}
	return conn, nil
}

// noteFailure notes what a failed dial says about the node.
func (p *peer) noteFailure(ctx context.Context, err error, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ctx.Err() == nil {
		p.mu.failures, p.mu.failure = p.mu.failures+1, err
	}
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() && took >= silentTime {
		p.mu.silent = time.Now()
		p.hasBeenSilent.Store(true)
	}
}

// noteSilence notes that the node is silent, or has answered again. That it takes a connection proves
// nothing: the kernel of a node that was stopped does.
func (p *peer) noteSilence(isSilent bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.silent = time.Time{}
	if isSilent {
		p.mu.silent = time.Now()
	}
	p.hasBeenSilent.Store(isSilent)
}

func (p *peer) failed() (times int, last error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.failures, p.mu.failure
}

// avoidTime is how long a node that was silent is not asked because another one names it as the leader.
const avoidTime = 30 * time.Second

// silentTime is the least that a dial without an answer has to take to say something about the node and
// not about the caller's haste.
const silentTime = 100 * time.Millisecond

func (p *peer) avoided() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.mu.silent) < avoidTime
}

// dialTime is how long a node may take to accept a connection. A request whose first node is cut off
// has time left for others.
func dialTime(request time.Duration) time.Duration { return max(request/4, min(request, time.Second)) }

// current returns the connection, or nil when there is none that works.
func (p *peer) current() (*connection, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed {
		return nil, ErrClosed
	}
	if p.mu.conn == nil || p.mu.conn.broken() {
		return nil, nil
	}
	return p.mu.conn, nil
}

// isIdle reports whether no connection to the node works, not even a retired one that still waits for replies.
func (p *peer) isIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	works := func(c *connection) bool { return !c.broken() }
	return (p.mu.conn == nil || p.mu.conn.broken()) && !slices.ContainsFunc(p.mu.retired, works)
}

// retire makes the next request open a new connection. Requests in flight stay on the old one.
func (p *peer) retire(conn *connection) {
	p.mu.Lock()
	if p.mu.conn == conn {
		p.mu.conn = nil
		p.mu.retired = append(slices.DeleteFunc(p.mu.retired, (*connection).broken), conn)
	}
	p.mu.Unlock()
	conn.retire()
}

func (p *peer) close() {
	p.mu.Lock()
	conn, retired := p.mu.conn, p.mu.retired
	p.mu.closed, p.mu.retired = true, nil
	p.mu.Unlock()
	if conn != nil {
		conn.close()
	}
	for _, conn := range retired {
		conn.close()
	}
}
