package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
)

// Result is the response to a command or a read.
type Result struct {
	// Index is the log index of the entry that carried the command; of a read, the index up to
	// which the response reflects the log.
	Index  uint64
	Answer []byte // the state machine's response; belongs to the caller
}

// Call is a pending command or read. [Call.Wait] must be called exactly once.
type Call struct {
	call *pooledCall
	use  uint32 // call.uses when this Call was made; detects a second Wait
}

// pooledCall is the memory behind a Call: a drive.Call and the channel that its caller waits on. It is reused once Wait
// has returned the outcome.
type pooledCall struct {
	drive.Call
	uses  atomic.Uint32 // how often Wait was called on it
	group *Group
	node  *Node
	done  chan struct{} // holds one token when the call is finished

	timer responseTimer
}

// Go proposes a command asynchronously, and takes ownership of its memory. If the command cannot be admitted, the call
// fails immediately.
//
// The calls of one goroutine are applied in order, except for those that are not applied at all. To keep that order, a
// command that was dropped by a leader change fails with a [NotLeaderError], whereas Propose would retry it.
func (g *Group) Go(command []byte) Call { return g.submit(newCall(g, command)).handle() }

// GoSession is like [Session.Go], for a remote client that assigns its own sequence numbers. Each command needs a
// unique sequence number, at most 1,024 above acked, and a retry must reuse that number. acked is the sequence
// number up to which the client has received all responses.
//
// Derive the first sequence number from the current time, as [Session] does. This distinguishes two sessions that
// have the same ID after a restore.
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

// submit admits a command and queues it for the log, or refuses it. It does not wait.
func (g *Group) submit(c *pooledCall) *pooledCall {
	c.sampleLatency()
	if err := g.admit(&c.Call, true); err != nil {
		c.Reject(err)
		return c
	}
	g.drive.Propose(&c.Call)
	return c
}

// admit reserves room for a call without waiting, or returns why it cannot.
func (g *Group) admit(c *drive.Call, command bool) error {
	if err := g.drive.Check(c, command); err != nil {
		return err
	}
	return groupEnvironment{g}.Reserve(c)
}

// Reserve reserves room for a call, if there is room and no other call is waiting for it.
func (s groupEnvironment) Reserve(c *drive.Call) error {
	a := s.admissionOf(c)
	if a.enter(len(c.Payload)) {
		return nil
	}
	return &inflightLimitError{s.id, a.group.commands(), a.node.commands()}
}

// Release frees the room of a finished call.
func (s groupEnvironment) Release(c *drive.Call) { s.admissionOf(c).leave(len(c.Payload)) }

func (s groupEnvironment) admissionOf(c *drive.Call) *admission {
	if c.Forwarded() {
		return &s.forwarded
	}
	return &s.admission
}

// Notify wakes the caller. The stage that finishes or refuses the call calls it.
func (c *pooledCall) Notify(*drive.Call) {
	c.recordFinished()
	c.done <- struct{}{}
}

// Wait returns the result of the call. If ctx is done first, a call that has not been proposed yet is withdrawn
// ([NotApplied]); the outcome of any other is [Unknown]. A second Wait panics.
func (c Call) Wait(ctx context.Context) (Result, error) { return c.WaitWhile(ctx, nil, nil) }

// WaitWhile is [Call.Wait] with polling, for a client that may disconnect unnoticed. It calls isWanted on each tick of
// look. If the result is false, a call that has not been proposed yet is withdrawn; any other call continues.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (c Call) WaitWhile(ctx context.Context, look <-chan time.Time, isWanted func() bool) (Result, error) {
	if !c.call.uses.CompareAndSwap(c.use, c.use+1) {
		panic("node: Call.Wait was called before")
	}
	return c.call.wait(ctx, look, isWanted)
}

var errCallerGone = fmt.Errorf("the caller has left: %w", context.Canceled)

func (c *pooledCall) wait(ctx context.Context, look <-chan time.Time, isWanted func() bool) (Result, error) {
	c.recordWaitStart()
	c.Response.IsAwaited.Store(true)
	late := ctx.Done()
	if late == nil && look == nil {
		<-c.done
		return c.takeOutcome(ctx)
	}
	select {
	case <-c.done:
		return c.takeOutcome(ctx)
	default:
	}
	for {
		select {
		case <-c.done:
			return c.takeOutcome(ctx)
		case <-late:
			return Result{}, c.Abandon(context.Cause(ctx))
		case <-look:
			if isWanted() {
				continue
			}
			if err := c.Withdraw(errCallerGone); err != nil {
				return Result{}, err
			}
		}
	}
}

// takeOutcome returns the outcome of a finished call and puts its memory back into the pool, which is safe because no
// stage holds a finished call. An abandoned call is never reused: a stage may still hold it.
func (c *pooledCall) takeOutcome(ctx context.Context) (Result, error) {
	if dropped, ok := c.Err.(*drive.DroppedReadError); ok {
		return c.group.repeatRead(ctx, &c.Call, dropped.Bytes)
	}
	c.ReleaseResponse()
	result, err, n := Result(c.Result), error(nil), c.node
	if c.Err != nil {
		err = public(c.Err)
	}
	c.recordDelivered()
	n.signals.Put(c.done)
	c.done = nil
	if c.Session == nil { // a call of a session is part of a larger allocation: see newSessionCall
		c.Call, c.group = drive.Call{}, nil
		n.calls.Put(c)
	}
	return result, err
}

// Propose replicates a command and returns the state machine's response. It takes ownership of the command's memory. At
// the in-flight limit, callers wait in FIFO order. A command that was certainly dropped by a leader change is retried
// until ctx is done. Use [AdviceOf] to interpret an error.
func (g *Group) Propose(ctx context.Context, command []byte) (Result, error) {
	c := newCall(g, command)
	c.Retry = true
	return g.submitAndWait(ctx, c)
}

// submitAndWait waits for room, queues a command for the log and waits for its outcome.
func (g *Group) submitAndWait(ctx context.Context, c *pooledCall) (Result, error) {
	c.sampleLatency()
	if err := g.awaitAdmission(ctx, c, true); err != nil {
		c.Reject(err)
		return Result{}, err
	}
	g.drive.Propose(&c.Call)
	return c.wait(ctx, nil, nil)
}

// awaitAdmission reserves capacity for a call, and waits for it in the order of arrival. It rejects a call whose context has
// ended: once the call is queued, withdrawing it would race with the event loop.
func (g *Group) awaitAdmission(ctx context.Context, c *pooledCall, command bool) error {
	if err := g.drive.Check(&c.Call, command); err != nil {
		return err
	}
	switch err := g.admission.wait(ctx, len(c.Payload)); err {
	case nil:
		if ctx.Err() != nil {
			g.admission.leave(len(c.Payload))
			return c.Withdraw(context.Cause(ctx))
		}
		return nil
	case errAdmissionClosed:
		return g.drive.StopError()
	default:
		return capacityError(ctx, "too many commands are in flight")
	}
}

// capacityError is the error of a call whose context ended while it waited for capacity. A cancellation is not overload: the
// call might have been admitted a moment later.
func capacityError(ctx context.Context, reason string) error {
	if ctx.Err() == context.Canceled {
		return fmt.Errorf("%w: %w", ErrWithdrawn, context.Cause(ctx))
	}
	return fmt.Errorf("%w: %s: %w", ErrOverloaded, reason, context.Cause(ctx))
}

// Discard replaces [Call.Wait] for a caller that does not need the outcome. The command is not withdrawn.
func (c Call) Discard() {
	if c.call.uses.CompareAndSwap(c.use, c.use+1) {
		c.call.Response.IsDiscarded.Store(true)
		c.call.ReleaseResponse()
	}
}

func newCall(g *Group, payload []byte) *pooledCall {
	done, _ := g.node.signals.Get().(chan struct{})
	if done == nil {
		done = make(chan struct{}, 1)
	}
	c, _ := g.node.calls.Get().(*pooledCall)
	if c == nil {
		c = new(pooledCall)
	}
	c.init(g, payload, done)
	return c
}

func (c *pooledCall) init(g *Group, payload []byte, done chan struct{}) {
	c.Group, c.Payload, c.Waiter = g.drive.Group, payload, c
	c.group, c.node, c.done = g, g.node, done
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

// newSystemCall makes a call for a command that is not for the state machine. Such commands are safe to retry after any
// outcome.
func newSystemCall(g *Group, command []byte) *pooledCall {
	c := newCall(g, command)
	c.System, c.Retry = true, true
	return c
}

// handle returns the Call that the caller gets.
func (c *pooledCall) handle() Call { return Call{call: c, use: c.uses.Load()} }
