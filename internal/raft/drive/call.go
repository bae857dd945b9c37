package drive

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
)

// Result is the answer to a command or a read.
type Result struct {
	Index  uint64 // of the entry that carried the command; for a read, the last index that the answer reflects
	Answer []byte
}

// Level says how fresh the answer to a read must be.
type Level struct {
	Freshness replica.Freshness
	Local     bool   // no other node is asked
	Index     uint64 // the answer must reflect the log up to here
}

// Waiter is notified when a call that was made on this node has its outcome.
type Waiter interface {
	Notify(*Call)
}

// Call is one command or one read on its way through the stages. Only the stage that holds the call may change it; the
// caller shares only the state field with the stages.
//
// A call starts as queued. Claim makes it claimed just before it is proposed or sent to the leader, and Unclaim queues
// it again for a retry. It becomes abandoned, from either state, when its caller stops waiting. If a queued call is
// abandoned, it is certainly not applied. A claimed call that is abandoned goes on, but is not retried.
//
// Every call gets its outcome exactly once: from Finish if it was admitted, else from Refuse.
type Call struct {
	state    atomic.Uint32
	Group    *Group
	Payload  []byte // the command or the query
	Level    Level  // of a read
	Retry    bool   // retry the command if a change of leader has certainly lost it
	System   bool   // a command that is not for the state machine, or a read that only waits for this node to catch up
	Session  *SessionCall
	Waiter   Waiter
	Result   Result
	Err      error
	Response Response
	// batch is set if another node has forwarded the call. The outcome then goes into the reply, not to Waiter.
	batch *receivedBatch
	// holdsSpace is set while the command counts against the SpaceLimit.
	holdsSpace bool
	// reservedMemory is what reserveMemory has reserved for the command, in bytes.
	reservedMemory int64
}

const (
	callQueued uint32 = iota
	callClaimed
	callAbandoned
)

var (
	_ replica.Proposal = (*Call)(nil)
	_ replica.Read     = (*Call)(nil)
)

// Check returns why a call cannot be accepted. It does not check for room; Limiter.Reserve does. A leader accepts no commands while its
// log has no room for the next segment: the rest of the current one is reserved for commands that were admitted before, for votes, and
// for truncation. A follower in that state still forwards commands. A Shortage refuses commands before it comes to that.
func (g *Group) Check(c *Call, command bool) error {
	if command && g.IsLeader() && g.Node.Disk.rejectsCommand(c) {
		return ErrDiskFull
	}
	if g.GroupRemoved.Load() {
		return apply.ErrGroupRemoved
	}
	if f := g.failed.Load(); f != nil {
		return f
	}
	if g.Node.Closing.Load() {
		return ErrClosed
	}
	absence := g.ParticipationError
	if c.batch != nil {
		absence = g.membershipError
	}
	if err := absence(); err != nil {
		return err
	}
	if !g.Started.Load() {
		return fmt.Errorf("%w: the group is starting", ErrNoLeader)
	}
	if n, limit := len(c.Payload), g.Node.CommandBytes; n > limit {
		return fmt.Errorf("%w: %d bytes, at most %d are allowed", ErrTooLarge, n, limit)
	}
	if command {
		return g.Node.checkMemory(c)
	}
	return nil
}

// Propose queues an admitted command for the log.
func (g *Group) Propose(c *Call) {
	if !g.Events.Post(Event{Kind: EventCommand, Call: c}) {
		c.Finish(Result{}, g.StopError())
	}
}

// Read gives an admitted read to the stage that serves its level.
func (g *Group) Read(c *Call) {
	var taken bool
	if c.Level.Local {
		taken = g.ApplyStage.Enqueue(Task{Reads: []replica.ReadRound{{Index: c.Level.Index, Reads: []replica.Read{c}}}})
	} else {
		taken = g.Events.Post(Event{Kind: EventRead, Call: c})
	}
	if !taken {
		c.Finish(Result{}, g.StopError())
	}
}

// Claim marks the call as about to be proposed or sent to the leader. It reports false if the caller has stopped
// waiting; then the call must not be proposed.
func (c *Call) Claim() bool { return c.state.CompareAndSwap(callQueued, callClaimed) }

// Finish releases the room of an admitted call and sets its outcome. A failed command of a session may be resubmitted
// instead; then Finish is called again later.
func (c *Call) Finish(r Result, err error) {
	c.unreserveMemory()
	mayResubmit := true
	if dropped := c.holdResponse(len(r.Answer)); dropped != nil {
		r, err = Result{}, dropped
		mayResubmit = c.Response.IsAwaited.Load() // only a waiting caller has a deadline that ends the attempts
	}
	if err != nil && c.Session != nil {
		if mayResubmit && c.resubmit(err) {
			return
		}
		err = c.Session.finalError(err)
	}
	c.Group.Node.Disk.Limit.release(c)
	c.Group.Limiter.Release(c)
	c.setOutcome(r, err)
}

// Reject fails a call that was not admitted.
func (c *Call) Reject(err error) { c.setOutcome(Result{}, err) }

// setOutcome stores the outcome and notifies the waiter, or the frame of a forwarded call. The call's memory may be
// reused at once.
func (c *Call) setOutcome(r Result, err error) {
	c.Result, c.Err = r, err
	if s := c.Session; s != nil && s.Owner != nil {
		s.Owner.Finished(s.Sequence)
	}
	if c.batch != nil {
		c.batch.replyIfLast()
		return
	}
	c.Waiter.Notify(c)
}

// Command implements [replica.Proposal].
func (c *Call) Command() replica.Command {
	if s := c.Session; s != nil {
		return replica.Command{Session: s.ID, Sequence: s.Sequence, Acked: s.Acked, Data: c.Payload}
	}
	return replica.Command{System: c.System, Data: c.Payload}
}

// Unclaim queues a claimed call again that was certainly not applied, so that it can be retried. An abandoned call
// stays abandoned.
func (c *Call) Unclaim() {
	c.unreserveMemory()
	c.state.CompareAndSwap(callClaimed, callQueued)
}

// Withdrawn reports whether the caller has stopped waiting. A forwarding node never reports that its caller has left, so for a
// forwarded call the age of its batch decides.
func (c *Call) Withdrawn() bool {
	return c.state.Load() == callAbandoned || c.batch != nil && c.batch.isExpired()
}

// MustNotForward reports whether only this node may propose the call. A forwarded call is not forwarded again.
func (c *Call) MustNotForward() bool { return c.batch != nil }

// Freshness implements [replica.Read].
func (c *Call) Freshness() replica.Freshness { return c.Level.Freshness }

// Forwarded reports whether the call came from another node.
func (c *Call) Forwarded() bool { return c.batch != nil }

// Abandon is called when the caller stops waiting, and returns the caller's error. A queued call is withdrawn. The
// outcome of a claimed call is unknown.
func (c *Call) Abandon(cause error) error {
	for {
		if err := c.Withdraw(cause); err != nil {
			return err
		}
		if c.state.CompareAndSwap(callClaimed, callAbandoned) {
			c.ReleaseResponse()
			return UnknownOutcome(cause.Error())
		}
	}
}

// Withdraw abandons a queued call and returns the caller's error. For any other call it does nothing and returns nil.
func (c *Call) Withdraw(cause error) error {
	if !c.state.CompareAndSwap(callQueued, callAbandoned) {
		return nil
	}
	c.Group.Applier.scheduleSweep()
	return c.Session.finalError(c.withdrawnError(cause))
}

// withdrawnError explains why a withdrawn call was still waiting.
func (c *Call) withdrawnError(cause error) error {
	if applied := c.Group.Applier.Applied(); applied < c.Level.Index {
		return fmt.Errorf("%w: %d of %d before %w", ErrBehind, applied, c.Level.Index, cause)
	}
	if c.Group.Leader.Load() == 0 {
		return fmt.Errorf("%w before %w", ErrNoLeader, cause)
	}
	return fmt.Errorf("%w: %w", ErrWithdrawn, cause)
}

// retry queues calls to be proposed again at the next tick.
func (g *Group) retry(calls []replica.Proposal) {
	if len(calls) == 0 {
		return
	}
	if !g.Events.Post(Event{Kind: EventRetry, Calls: calls}) {
		finishAll(calls, g.StopError())
	}
}

func finishAll(proposals []replica.Proposal, err error) {
	for _, p := range proposals {
		p.(*Call).Finish(Result{}, err)
	}
}

// finishRead fails a read. It ignores the node's own first read, which has no caller.
func finishRead(r replica.Read, err error) {
	if c, ok := r.(*Call); ok {
		c.Finish(Result{}, err)
	}
}

// SessionCall is the position of a command in its session.
type SessionCall struct {
	ID, Sequence, Acked uint64
	Owner               SessionOwner // nil when the sequences are counted elsewhere
	uncertain           bool         // an earlier submission of the command may have been applied
}

// SessionOwner counts the sequences of a session on this node.
type SessionOwner interface {
	// Finished reports that the answer to a sequence will not be requested again.
	Finished(sequence uint64)
	// Acknowledged returns the sequence up to which all commands have finished.
	Acknowledged() uint64
}

// finalError returns the caller's error for a command whose last submission failed with err. s may be nil.
func (s *SessionCall) finalError(err error) error {
	if s != nil && s.Owner != nil && errors.Is(err, apply.ErrSequenceTooOld) {
		// The owner has not acknowledged this sequence, so another session with the same id must have.
		err = fmt.Errorf("%w: %w", apply.ErrSessionExpired, err)
	}
	if s == nil || !s.uncertain || errors.Is(err, ErrUnknown) {
		return err
	}
	return fmt.Errorf("%w: an earlier submission may have been applied: %w", ErrUnknown, err)
}

// resubmit proposes a command of a session again after it has failed with err, and reports whether it did. The session
// table applies each command only once, so it is safe to resubmit a command whose outcome is unknown.
func (c *Call) resubmit(err error) bool {
	if c.batch != nil || c.Group.stopped() {
		return false // the forwarding node resubmits its own commands; a stopped group takes none
	}
	s := c.Session
	soon := false
	switch fate, _ := Classify(err); {
	case errors.Is(err, ErrUnknown):
		s.uncertain = true
	case errors.Is(err, apply.ErrSessionFull) && s.Owner != nil:
		// The answers that fill the session have already arrived here. The next submission acknowledges them.
		acked := s.Owner.Acknowledged()
		soon, s.Acked = acked > s.Acked, acked
	case errors.Is(err, apply.ErrSessionFull):
		return false // the client that counts the sequences has to acknowledge answers first
	case s.uncertain && fate.RetrySafe && fate.Ask != AskNobody:
		// This submission was refused, but the outcome of the earlier one is still unknown.
	default:
		return false
	}
	if !c.state.CompareAndSwap(callClaimed, callQueued) {
		return false // the caller has left
	}
	if soon {
		c.Group.Propose(c)
	} else {
		c.Group.retry([]replica.Proposal{c})
	}
	return true
}
