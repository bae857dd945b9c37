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
	Index  uint64 // of the entry that carried the command; of a read, up to where the answer reflects the log
	Answer []byte
}

// Level says how fresh the answer to a read must be.
type Level struct {
	Freshness replica.Freshness
	Local     bool   // no other node is asked
	Index     uint64 // that the answer must reflect
}

// Waiter is told the end of a call that was made on this node.
type Waiter interface {
	Notify(*Call)
}

// Call is one command or one read on its way through the stages. The stage that has it may change it; its caller
// shares nothing but the state with them.
//
// The life of a call: queued -> taken (given to the log, or to the leader) -> queued again when it is to be tried
// again, and abandoned from either when its caller leaves. The winner of the change from queued decides the
// outcome; a taken call that is abandoned goes its way, but is not tried again.
type Call struct {
	state   atomic.Uint32
	Group   *Group
	Payload []byte // the command or the query
	Level   Level  // of a read
	Retry   bool   // to be tried again when the leader changes and it is surely not applied
	System  bool   // a command of the system; a read that asks how far this node is
	Session *SessionCall
	Waiter  Waiter
	Result  Result
	Err     error
	// frame is set on a call that another node has forwarded: its end is a part of that node's reply.
	frame *frame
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

// Check returns why a call cannot be accepted; only the limits of Admit are not checked. A leader accepts no commands
// while its log has no room for the next segment: the rest of the current one is reserved for commands that were
// admitted before, for votes, and for truncation. A follower in that state still forwards commands.
func (g *Group) Check(c *Call, command bool) error {
	if command && g.Leads() && g.Node.Disk.Refuses() {
		return ErrDiskFull
	}
	if g.GroupRemoved.Load() {
		return apply.ErrGroupRemoved
	}
	if reason := g.failed.Load(); reason != nil {
		return fmt.Errorf("%w: %s", ErrGroupFailed, *reason)
	}
	if g.Node.Closing.Load() {
		return ErrClosed
	}
	absence := g.Absence
	if c.frame != nil {
		absence = g.absenceForPeers
	}
	if err := absence(); err != nil {
		return err
	}
	if !g.Begun.Load() {
		return fmt.Errorf("%w: the group is starting", ErrNoLeader)
	}
	if n, limit := len(c.Payload), g.Node.CommandBytes; n > limit {
		return fmt.Errorf("%w: %d bytes, at most %d are allowed", ErrTooLarge, n, limit)
	}
	return nil
}

// Propose queues an admitted command for the log.
func (g *Group) Propose(c *Call) {
	if !g.Env.Post(Mail{Kind: MailCommand, Call: c}) {
		c.Finish(Result{}, g.StopError())
	}
}

// Read gives an admitted read to the stage that serves its level.
func (g *Group) Read(c *Call) {
	var taken bool
	if c.Level.Local {
		taken = g.Env.Apply(Task{Reads: []replica.ReadRound{{Index: c.Level.Index, Reads: []replica.Read{c}}}})
	} else {
		taken = g.Env.Post(Mail{Kind: MailRead, Call: c})
	}
	if !taken {
		c.Finish(Result{}, g.StopError())
	}
}

// Claim claims the call for the log. It reports false when the caller has left, and the call must not be proposed
// any more.
func (c *Call) Claim() bool { return c.state.CompareAndSwap(callQueued, callClaimed) }

// Finish ends an admitted call; it is called exactly once. A command of a session may be tried again instead, and
// finishes later.
func (c *Call) Finish(r Result, err error) {
	if err != nil && c.Session != nil {
		if c.resubmit(err) {
			return
		}
		err = c.Session.finalError(err)
	}
	c.Group.Env.Release(c)
	c.setOutcome(r, err)
}

// Refuse ends a call that was not admitted.
func (c *Call) Refuse(err error) { c.setOutcome(Result{}, err) }

func (c *Call) setOutcome(r Result, err error) {
	c.Result, c.Err = r, err
	if s := c.Session; s != nil && s.Owner != nil {
		s.Owner.Finished(s.Sequence)
	}
	if c.frame != nil {
		c.frame.replyIfLast()
		return
	}
	c.Waiter.Notify(c)
}

// Command returns the command; it is part of the core's view of a proposal.
func (c *Call) Command() replica.Command {
	if s := c.Session; s != nil {
		return replica.Command{Session: s.ID, Sequence: s.Sequence, Acked: s.Acked, Data: c.Payload}
	}
	return replica.Command{System: c.System, Data: c.Payload}
}

// Unclaim puts a call back that was taken but surely not proposed, so that it can be tried again. It stays
// abandoned when its caller has left.
func (c *Call) Unclaim() { c.state.CompareAndSwap(callClaimed, callQueued) }

// Withdrawn reports whether the caller has left. A node that has forwarded the call does not say that it has.
func (c *Call) Withdrawn() bool {
	return c.state.Load() == callAbandoned || c.frame != nil && c.frame.isGivenUp()
}

// Local reports whether the call may only be proposed by this node itself: what was forwarded goes no further.
func (c *Call) Local() bool { return c.frame != nil }

// Freshness is part of the core's view of a read.
func (c *Call) Freshness() replica.Freshness { return c.Level.Freshness }

// Forwarded reports whether the call came from another node.
func (c *Call) Forwarded() bool { return c.frame != nil }

// Abandon is for a caller that does not wait any longer, and returns what it has to know: a call that was not given
// to the log yet is withdrawn, any other may be applied.
func (c *Call) Abandon(cause error) error {
	for {
		if err := c.Withdraw(cause); err != nil {
			return err
		}
		if c.state.CompareAndSwap(callClaimed, callAbandoned) {
			return UnknownFor(cause.Error())
		}
	}
}

// Withdraw takes a call back that was not given to the log yet, and returns what its caller has to know. It returns nil for
// any other call.
func (c *Call) Withdraw(cause error) error {
	if !c.state.CompareAndSwap(callQueued, callAbandoned) {
		return nil
	}
	c.Group.Applier.sweepSoon()
	return c.Session.finalError(c.withdrawnError(cause))
}

// withdrawnError is the error of a call that was withdrawn.
func (c *Call) withdrawnError(cause error) error {
	if applied := c.Group.Applier.Applied(); applied < c.Level.Index {
		return fmt.Errorf("%w: %d of %d before %w", ErrBehind, applied, c.Level.Index, cause)
	}
	if c.Group.Leader.Load() == 0 {
		return fmt.Errorf("%w before %w", ErrNoLeader, cause)
	}
	return fmt.Errorf("%w: not begun before %w", ErrOverloaded, cause)
}

// retry queues calls to be proposed again at the next tick.
func (g *Group) retry(calls []replica.Proposal) {
	if len(calls) == 0 {
		return
	}
	if !g.Env.Post(Mail{Kind: MailRetry, Calls: calls}) {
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

// SessionCall is what a command says about its session.
type SessionCall struct {
	ID, Sequence, Acked uint64
	Owner               SessionOwner // nil when the sequences are counted elsewhere
	uncertain           bool         // an earlier submission of the command may have been applied
}

// SessionOwner counts the sequences of a session on this node.
type SessionOwner interface {
	// Finished says that nobody will ask for the answer to a sequence again.
	Finished(sequence uint64)
	// Acknowledged returns up to where that holds.
	Acknowledged() uint64
}

// finalError is the error of a command that ends with err after all that was tried.
func (s *SessionCall) finalError(err error) error {
	if s != nil && s.Owner != nil && errors.Is(err, apply.ErrSequenceTooOld) {
		// The owner has not acknowledged it, so somebody else has: another session has the same id.
		err = fmt.Errorf("%w: %w", apply.ErrSessionExpired, err)
	}
	if s == nil || !s.uncertain || errors.Is(err, ErrUnknown) {
		return err
	}
	return fmt.Errorf("%w: an earlier submission may have been applied: %w", ErrUnknown, err)
}

// resubmit sends a command of a session again that has ended with err, and reports whether it does. The table of
// sessions has it applied once, so a command whose fate is not known is simply sent again.
func (c *Call) resubmit(err error) bool {
	if c.frame != nil || c.Group.stopped() {
		return false // the node that has forwarded it repeats it; a group that has stopped cannot
	}
	s := c.Session
	soon := false
	switch fate, _ := FateOf(err); {
	case errors.Is(err, ErrUnknown):
		s.uncertain = true
	case errors.Is(err, apply.ErrSessionFull) && s.Owner != nil:
		// The answers that fill it are here already; the next submission says so.
		acked := s.Owner.Acknowledged()
		soon, s.Acked = acked > s.Acked, acked
	case errors.Is(err, apply.ErrSessionFull):
		return false // the client that counts the sequences has to acknowledge answers first
	case s.uncertain && fate.RetrySafe && fate.Ask != AskNobody:
		// What has refused this submission says nothing about the one before.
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
