package drive

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
)

// Result is the response to a command or a read.
type Result struct {
	// Index is the log index of the command. For a read, it is the last index that the response reflects.
	Index uint64
	// Answer is the state machine's response.
	Answer []byte
}

// Level is the consistency level of a read.
type Level struct {
	Freshness replica.Freshness
	// Local is true if the read is served without contacting another node.
	Local bool
	// Index is the lowest applied index at which the read may be served.
	Index uint64
}

// Waiter is notified when a local call finishes. node/call.go implements it.
type Waiter interface {
	Notify(*Call)
}

// QueryObserver is notified before and after the state machine executes a read. Its methods may be called concurrently, and must not block.
type QueryObserver interface {
	QueryStarted(id uint64)
	QueryEnded(id uint64)
}

// Call is a command or a read in flight. It is in one of three states:
//
//   - callQueued: the call has not been proposed or forwarded. If the caller cancels now, the call is not applied.
//   - callClaimed: the call has been proposed or forwarded (Claim). If the caller cancels now, the outcome is unknown.
//     Unclaim returns the call to callQueued for a retry.
//   - callAbandoned: the caller has canceled. The call is not proposed or retried any more.
//
// Invariants:
//
//   - One stage owns the call at a time, and only the owner accesses its mutable, non-atomic fields.
//   - The outcome is set exactly once: by Finish if the call was admitted, and by Reject otherwise.
type Call struct {
	state   atomic.Uint32
	Group   *Group
	Payload []byte // the command or the query
	// Level is used only for reads.
	Level Level
	// Observer, if set, is notified with ObserverID when this node executes the read.
	Observer   QueryObserver
	ObserverID uint64
	// Retry enables retries of a command that was definitely not applied because the leader changed.
	Retry bool
	// Term, if not 0, allows only this node to propose the command, as the leader of that term.
	Term uint64
	// System marks a call that does not reach the state machine: an internal command, or a read barrier.
	System bool
	// activates is the level in a command of Driver.activateFormat, and otherwise 0. That command
	// bypasses the Limiter, where a write could displace it.
	activates rollout.Format
	Session   *SessionCall
	Key       *idempotency.Key
	// User is the user on whose behalf the call uses a session or a key.
	User           idempotency.User
	Waiter         Waiter
	Result         Result
	Err            error
	ResponseMemory ResponseMemory
	// batch is set if another node has forwarded the call. The outcome then goes into the reply, not to Waiter.
	batch *receivedBatch
	// replica is set while the local replica holds a call whose Group is a dispatcher.
	replica *Group
	// IsThrottled is set by the Limiter if the command counts against Driver.WriteLimit.
	IsThrottled bool
	// MayQueue is set by the Limiter if the caller waits for capacity instead of being rejected.
	MayQueue bool
	// awaitsCapacity is set while the command is retried because the leader is overloaded; see sendCalls.
	awaitsCapacity bool
	// firstRetryAt is a tick, and orders the retries.
	firstRetryAt int64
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
	_ replica.Preparer = (*Call)(nil)
	_ replica.Read     = (*Call)(nil)
)

// Check returns an error if the group cannot accept c. Capacity is checked separately, by Limiter.Reserve.
func (g *Group) Check(c *Call, command bool) error {
	// A leader that is low on disk space reserves the remainder for admitted commands, votes and compaction. A follower still
	// forwards commands.
	if command && g.IsLeader() {
		if g.Node.Disk.rejectsCommand(c) || g.Applier.rejectsCommand(c) || g.quorumLacksSpace(c) {
			return ErrDiskFull
		}
	}
	if g.GroupRemoved.Load() {
		return apply.ErrGroupRemoved
	}
	if f := g.failed.Load(); f != nil {
		if g.Halted.Load() {
			return g.StopError()
		}
		return f
	}
	if g.Node.Closing.Load() {
		return ErrClosed
	}
	if err := g.CheckTerm(c.Term); err != nil {
		return err
	}
	// Errors in this node's own configuration reject only local calls.
	checkMember := g.ParticipationError
	if c.Forwarded() {
		checkMember = g.membershipError
	}
	if err := checkMember(); err != nil {
		return err
	}
	if !g.Started.Load() {
		return fmt.Errorf("%w: the group is starting", ErrNoLeader)
	}
	if g.Rebuilder.IsActive() {
		return ErrRebuilding
	}
	if err := g.Node.checkCatalog(c, command); err != nil {
		return err
	}
	if n, limit := len(c.Payload), g.Node.CommandBytes; n > limit {
		return fmt.Errorf("%w: %d bytes exceeds the limit of %d", ErrTooLarge, n, limit)
	}
	if command {
		return g.Node.checkMemory(c)
	}
	return nil
}

// Propose posts an admitted command to the event loop, which continues in [Driver.Step].
func (g *Group) Propose(c *Call) {
	if g.IsDispatcher() {
		g.dispatcher.dispatchCall(c)
		return
	}
	if !g.Events.Post(Event{Kind: EventCommand, Call: c}) {
		c.Finish(Result{}, g.StopError())
	}
}

// Read posts an admitted read to the event loop. A local read goes directly to the apply stage.
func (g *Group) Read(c *Call) {
	if g.IsDispatcher() {
		c.ResponseMemory.IsRead = true
		g.dispatcher.dispatchCall(c)
		return
	}
	var accepted bool
	if c.Level.Local {
		accepted = g.ApplyStage.Enqueue(Task{Reads: []replica.ReadRound{{Index: c.Level.Index, Reads: []replica.Read{c}}}})
	} else {
		accepted = g.Events.Post(Event{Kind: EventRead, Call: c})
	}
	if !accepted {
		c.Finish(Result{}, g.StopError())
	}
}

// Claim marks the call as about to be proposed or sent to the leader. It reports false if the caller has stopped
// waiting; then the call must not be proposed.
func (c *Call) Claim() bool { return c.state.CompareAndSwap(callQueued, callClaimed) }

// Finish releases the resources of an admitted call and sets its outcome. If a session command has failed, Finish may
// resubmit it instead, and is called again for the new attempt.
func (c *Call) Finish(r Result, err error) {
	c.unreserveMemory()
	if c.replica != nil {
		var redispatched bool
		if redispatched, err = c.redispatch(err); redispatched {
			return
		}
	}
	mayResubmit := true
	if memErr := c.reserveResponseMemory(len(r.Answer)); memErr != nil {
		r, err = Result{}, memErr
		mayResubmit = c.ResponseMemory.IsAwaited.Load() // without a waiting caller, no deadline would stop the retries
	}
	if err != nil && c.Session != nil {
		if mayResubmit {
			if resubmitted := c.resubmit(err); resubmitted {
				return
			}
		}
		err = c.Session.finalError(err)
	}
	c.Group.Node.Disk.Limit.release(c)
	if c.activates == 0 {
		c.Group.Limiter.Release(c)
	}
	c.setOutcome(r, err)
}

// Reject fails a call that was not admitted.
func (c *Call) Reject(err error) { c.setOutcome(Result{}, err) }

// setOutcome stores the outcome and delivers it: to the Waiter for a local call, or in the reply for a forwarded call. c
// must not be accessed afterwards, because the caller may reuse it immediately.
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
	return replica.Command{System: c.System, Key: c.Key, Data: c.Payload}
}

// Unclaim returns a claimed call to the queued state for a retry. The call must definitely not have been applied. An
// abandoned call stays abandoned.
func (c *Call) Unclaim() {
	c.unreserveMemory()
	c.state.CompareAndSwap(callClaimed, callQueued)
}

// Withdrawn reports whether the caller has stopped waiting. Cancellation is not propagated between nodes, so a forwarded
// call counts as withdrawn once its batch has expired.
func (c *Call) Withdrawn() bool {
	expired := c.Forwarded() && c.batch.isExpired()
	return expired || c.state.Load() == callAbandoned || c.isStranded()
}

// MustNotForward reports whether only this node may propose the call. A forwarded call is not forwarded again, and a dispatched
// call is forwarded only by its dispatcher.
func (c *Call) MustNotForward() bool {
	return c.batch != nil || c.replica != nil || c.Term != 0 || c.activates != 0
}

// hasStaleTerm reports whether the call is bound to a term that has ended. On a leader, View.Term is current: it is published before
// any vote for that term is requested or counted.
func (c *Call) hasStaleTerm() bool { return c.Term != 0 && c.Term != c.Group.Term.Load() }

// checkProposal is replica.Config.ReserveMemory, the last check before the leader appends a command.
func (n *Node) checkProposal(p replica.Proposal) (mustWait bool, err error) {
	c := p.(*Call)
	if c.hasStaleTerm() {
		return false, replica.ErrNotLeader
	}
	// By now the leader has applied all entries of earlier terms, which may have added members
	// or ended the period in which the group is new.
	if c.activates != 0 && c.activates > c.Group.formatToActivate() {
		return false, replica.ErrWithdrawn
	}
	if c.holder().IsOutvoted() {
		return true, nil // until the transfer
	}
	return n.reserveMemory(p)
}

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
		return fmt.Errorf("%w: applied index %d, requested index %d: %w", ErrBehind, applied, c.Level.Index, cause)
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

// failReads fails reads. It skips a probe, which has no caller.
func failReads(reads []replica.Read, err error) {
	for _, r := range reads {
		if c, ok := r.(*Call); ok {
			c.Finish(Result{}, err)
		}
	}
}

// SessionCall is the position of a command in its session.
type SessionCall struct {
	ID, Sequence, Acked uint64
	// Owner is nil if a client or another node assigns the sequence numbers.
	Owner SessionOwner
	// uncertain is true if an earlier attempt may have been applied.
	uncertain bool
}

// SessionOwner assigns the sequence numbers of a session that was opened on this node.
type SessionOwner interface {
	// Finished reports that the response for a sequence number will not be requested again.
	Finished(sequence uint64)
	// Acknowledged returns the sequence up to which all commands have finished.
	Acknowledged() uint64
}

// finalError returns the caller's error for a command whose last submission failed with err. s may be nil.
func (s *SessionCall) finalError(err error) error {
	if s != nil && s.Owner != nil && errors.Is(err, apply.ErrSequenceTooOld) {
		// The owner never acknowledged this sequence number, so the session ID now belongs to a different session.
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
	if c.batch != nil || c.Group.Stopped() || c.Group.Rebuilder.IsActive() || c.hasStaleTerm() {
		return false // a forwarded command is resubmitted by the node that forwarded it
	}
	s := c.Session
	immediately := false
	switch class, _ := Classify(err); {
	case errors.Is(err, ErrUnknown):
		s.uncertain = true
	case errors.Is(err, apply.ErrSessionFull) && s.Owner != nil:
		// The session's response cache is full. The next attempt frees it by acknowledging the responses received so far.
		acked := s.Owner.Acknowledged()
		immediately = acked > s.Acked
		s.Acked = acked
	case errors.Is(err, apply.ErrSessionFull):
		return false // the client must acknowledge responses first
	case s.uncertain && class.RetrySafe && class.Target != RetryNowhere:
		// This attempt was rejected, but the outcome of an earlier attempt is still unknown.
	default:
		return false
	}
	if !c.state.CompareAndSwap(callClaimed, callQueued) {
		return false // the caller has canceled
	}
	if immediately {
		c.Group.Propose(c)
	} else {
		c.Group.retry([]replica.Proposal{c})
	}
	return true
}
