package drive

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// Group is one group on this node, as all its stages see it.
type Group struct {
	ID        uint64
	Node      *Node
	Log       *slog.Logger
	Shell     Shell
	First     []uint64 // the members that the group begins with; without this node it waits to be added
	Created   bool     // the log of the first group says who begins with it
	Applier   *Applier
	Snapshots Snapshots
	State     StateStore                    // nil = the machine has its state in memory
	committed atomic.Pointer[snap.Manifest] // what the state on disk was committed with when it was opened; nil = there is none
	Startup   atomic.Pointer[Startup]       // nil for a group that has begun without one
	wal       atomic.Pointer[wal.Group]
	door      atomic.Pointer[doorStatus] // nil until the door has looked at the leader
	latecomer atomic.Bool                // the group has begun without this node, although First names it
	View
	Life
	time       clocks.Replicated
	standstill standstill
}

// Wal returns the group's part of the node's log.
func (g *Group) Wal() *wal.Group { return g.wal.Load() }

// View is what the event loop of a group lets others see.
type View struct {
	Role, Leader, Term, Commit atomic.Uint64
	LeaderSince                atomic.Int64 // the tick at which Leader became what it is
	Quiesced                   atomic.Bool
	// Settled is the commit index while acknowledgements at or below it have no further effect; else 0.
	Settled atomic.Uint64
	// compactable is up to where the log may be truncated: see Replica.AppliedUpTo.
	compactable atomic.Uint64
	// conf is the newest configuration that is known to be committed.
	conf atomic.Pointer[pb.ConfState]
	// settled says that the log has no change that conf lacks, committed or not.
	settled atomic.Bool
	// readsGoTo is the leader that takes the reads of this node while it writes a snapshot; 0 = none. A leader shows that it
	// knows such frames by answering a notice about a snapshot.
	readsGoTo atomic.Uint64
}

// Life is how far a group has come, from its beginning to its end.
type Life struct {
	New          atomic.Bool  // the log is empty, and the group waits to hear what that means
	Begun        atomic.Bool  // core and state machine are there
	begunAt      atomic.Int64 // the tick at which Begun was set
	CaughtUp     atomic.Bool  // this life of the node has served a linearizable read
	GroupRemoved atomic.Bool  // the group is no more
	failed       atomic.Pointer[string]
	// removal says how it is known that this node is no member any more; nil when it is not.
	removal atomic.Pointer[Removal]
	lone    int // rounds without a leader: see MissesLeader, whose caller has it
}

// Shell is what stands around a group on its node. No call waits, but for those of Storage.
type Shell interface {
	// Post puts something into the inbox of the group, and has its event loop make a turn if that calls for one. It
	// reports false when the group takes nothing any more.
	Post(Mail) bool
	// Expect tells the inbox what the core would only let wait.
	Expect(replica.Waits)
	// Turn takes everything out of the inbox and makes a turn with it. The event loop calls it.
	Turn()
	// Close takes everything out of the inbox; nothing comes in any more.
	Close() Input
	// Apply gives a task to the apply stage.
	Apply(Task) bool
	// SendSnapshot streams the snapshot that m names to a peer, and calls ended at the end.
	SendSnapshot(to uint64, m *pb.Message, ended func(error))
	// Admit takes room for a call when there is some and no other one waits for it; Release gives it back.
	Admit(*Call) error
	Release(*Call)
	// TellCut sends a notice to another member, whose Driver.HearCut takes it. Earlier releases ignore it.
	TellCut(to uint64, note CutNote)
	// FollowMembers follows the membership of the apply stage, which is another one now. same says that the members
	// are those of before, but for their incarnations.
	FollowMembers(d *apply.Membership, same bool)
	// Started is called when the group begins; first says that it never did before.
	Started(first bool)
	// Answered says that a peer has answered the Startup of the group.
	Answered()
	// CaughtUp is called once, when the group has served its first linearizable read.
	CaughtUp()
	// Beside runs what reads or writes snapshots beside all stages.
	Beside(func())
	// Query runs a read of a state on disk beside all stages, soon and not too many at a time.
	Query(func())
	// Stopped is called once when the group takes nothing any more.
	Stopped()
	// Emit tells what has happened.
	Emit(Event)
}

// MembersSettled reports whether the log has no change of the members that this node does not know to be committed.
func (v *View) MembersSettled() bool { return v.settled.Load() }

// Failure returns why the group has stopped on this node, nil when it has not.
func (l *Life) Failure() *string { return l.failed.Load() }

// Leads reports whether this node leads the group, as far as it knows.
func (g *Group) Leads() bool {
	return g.failed.Load() == nil && raft.StateType(g.Role.Load()) == raft.StateLeader
}

// Check says why a call cannot be taken, but for want of room in the admission. A leader takes no commands when its
// log has no room for the next segment: the rest of the present one is for what was admitted before, for votes, and
// for truncation. A follower forwards them.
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
	if !g.Shell.Post(Mail{Kind: MailCommand, Call: c}) {
		c.Finish(Result{}, g.StopError())
	}
}

// Read gives an admitted read to the stage that serves its level.
func (g *Group) Read(c *Call) {
	var taken bool
	if c.Level.Local {
		taken = g.Shell.Apply(Task{Reads: []replica.ReadRound{{Index: c.Level.Index, Reads: []replica.Read{c}}}})
	} else {
		taken = g.Shell.Post(Mail{Kind: MailRead, Call: c})
	}
	if !taken {
		c.Finish(Result{}, g.StopError())
	}
}

// retry has calls proposed again at the next tick.
func (g *Group) retry(calls []replica.Proposal) {
	if len(calls) == 0 {
		return
	}
	if !g.Shell.Post(Mail{Kind: MailRetry, Calls: calls}) {
		finishAll(calls, g.StopError())
	}
}

// Do has the event loop call do with the core of the group.
func (g *Group) Do(do func(*replica.Replica)) bool {
	return g.Shell.Post(Mail{Kind: MailDo, Do: do})
}

func finishAll(proposals []replica.Proposal, err error) {
	for _, p := range proposals {
		p.(*Call).Finish(Result{}, err)
	}
}

// finishRead ends a read that is not the node's own first one.
func finishRead(r replica.Read, err error) {
	if c, ok := r.(*Call); ok {
		c.Finish(Result{}, err)
	}
}

// stopped reports whether the group serves nothing more on this node.
func (g *Group) stopped() bool {
	return g.failed.Load() != nil || g.Node.Closing.Load() || g.GroupRemoved.Load()
}

// StopError is why a group that has stopped takes nothing.
func (g *Group) StopError() error {
	if g.Node.Closing.Load() {
		return ErrClosed
	}
	if g.GroupRemoved.Load() {
		return apply.ErrGroupRemoved
	}
	return fmt.Errorf("%w: %s", ErrGroupFailed, *g.failed.Load())
}

// Fail stops the group on this node: it takes no more messages, ticks or commands, so that another node leads it. The
// other groups go on.
func (g *Group) Fail(err error) {
	reason, leads := err.Error(), g.Leads()
	if !g.stop(reason) {
		return
	}
	if leads {
		g.wakeFollowers()
	}
	g.Log.Error("group stopped on this node", "err", err)
	g.Shell.Emit(Event{Kind: GroupFailed, Detail: reason})
}

// Halt has a group that was removed take nothing any more.
func (g *Group) Halt() {
	g.GroupRemoved.Store(true)
	g.stop("the group was removed")
	g.Shell.Post(Mail{Kind: MailTurn})
}

func (g *Group) stop(reason string) (first bool) {
	if !g.failed.CompareAndSwap(nil, &reason) {
		return false
	}
	g.Shell.Stopped()
	g.Shell.Apply(Task{stop: true})
	g.Shell.Post(Mail{Kind: MailTurn})
	return true
}

// panicked stops the group after a panic, which is the fault of this group alone.
func (g *Group) panicked(where string, v any) {
	if e, ok := v.(error); ok && errors.Is(e, errUnreadable) {
		g.Fail(e)
		return
	}
	g.logPanic(where, v)
	g.Fail(fmt.Errorf("panic in the %s: %v", where, v))
}
