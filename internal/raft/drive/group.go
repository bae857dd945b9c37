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
	"github.com/connectraft/connect/internal/stop"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// Group is one group on this node, as all its stages see it.
type Group struct {
	ID              uint64
	Node            *Node
	Log             *slog.Logger
	Env             Environment
	InitialMembers  []uint64 // the group's first members; a node that is not among them waits to be added
	Created         bool     // the group was created at run time, so First comes from the first group's log
	Applier         *Applier
	Snapshots       Snapshots
	State           StateStore                    // nil = the machine has its state in memory
	openedState     atomic.Pointer[snap.Manifest] // describes the state on disk as it was opened; nil = there is none
	Startup         atomic.Pointer[Startup]       // nil for a group that has begun without one
	wal             atomic.Pointer[wal.Group]
	progress        atomic.Pointer[groupProgress] // nil unless Rejoin has a report of the leader
	missedBootstrap atomic.Bool                   // the group has begun without this node, although First names it
	View
	Lifecycle
	time     clocks.Replicated
	blocking blockingSnapshot
	// reservedMemory is the sum of Call.reservedMemory over the calls of this group.
	reservedMemory atomic.Int64
}

// Wal returns the group's part of the node's log.
func (g *Group) Wal() *wal.Group { return g.wal.Load() }

// View is the state of a group that its event loop publishes for the other stages.
type View struct {
	Role, Leader, Term, Commit atomic.Uint64
	LeaderSince                atomic.Int64 // the tick at which Leader last changed
	Quiesced                   atomic.Bool
	// Settled is the commit index while acknowledgements at or below it have no further effect; else 0.
	Settled atomic.Uint64
	// compactable is the index up to which the log may be truncated: see Replica.AppliedUpTo.
	compactable atomic.Uint64
	// conf is the newest configuration that is known to be committed.
	conf atomic.Pointer[pb.ConfState]
	// confIsLatest is set if conf reflects every membership change in the log, committed or not.
	confIsLatest atomic.Bool
	// readForwardTarget is the leader that takes the reads of this node while it writes a snapshot; 0 = none. A leader shows that it
	// knows such frames by answering a notice about a snapshot.
	readForwardTarget atomic.Uint64
}

// Lifecycle says how far a group has started on this node, and whether it has stopped.
type Lifecycle struct {
	New          atomic.Bool  // the log is empty, and the group asks its peers whether it is new
	Started      atomic.Bool  // the core and the state machine are running
	startedAt    atomic.Int64 // the tick at which Begun was set
	CaughtUp     atomic.Bool  // the group has served a linearizable read since it started here
	GroupRemoved atomic.Bool  // the group was removed from the cluster
	failed       atomic.Pointer[failure]
	// removal is a peer's evidence that this node was removed from the group; nil = none.
	removal          atomic.Pointer[Removal]
	leaderlessRounds int // consecutive rounds without a leader; only PeersToQueryForRemoval uses it
}

// failure is why a group has stopped, and the error for calls to it. It wraps no cause but a reason of the state machine,
// because callers would take that cause for the outcome of their own call.
type failure struct {
	text   string
	reason *stop.Reason // nil = the code of the service is not the cause
}

func (f *failure) Error() string { return ErrGroupFailed.Error() + ": " + f.text }

func (f *failure) Unwrap() []error {
	if f.reason == nil {
		return []error{ErrGroupFailed}
	}
	return []error{ErrGroupFailed, f.reason}
}

// Environment is what a group needs from the program that runs it: package node, or the simulation. No call blocks.
type Environment interface {
	// Post puts mail into the group's inbox, and schedules a turn of the event loop if the mail needs one. It reports
	// false if the group has stopped.
	Post(Event) bool
	// SetWaits tells the inbox which input the core could not act on now, so that it needs no turn.
	SetWaits(replica.Waits)
	// Drain empties the inbox and runs a turn with its contents. The event loop calls it.
	Drain()
	// Close closes the inbox and returns its contents.
	Close() Input
	// Enqueue gives a task to the apply stage.
	Enqueue(Task) bool
	// SendSnapshot streams the snapshot that m names to a peer, and calls ended at the end.
	SendSnapshot(to uint64, m *pb.Message, ended func(error))
	// Reserve reserves room for a call. It fails if there is none or other calls wait for room. Release frees the room.
	Reserve(*Call) error
	Release(*Call)
	// SendPermitMessage sends a note to Driver.HandlePermitMessage of another member. The first release ignores it.
	SendPermitMessage(to uint64, note PermitMessage)
	// OnMembershipChange is called when the apply stage has a new membership. same is true if only the incarnations of
	// members have changed.
	OnMembershipChange(d *apply.Membership, same bool)
	// OnStart is called when the group starts.
	OnStart()
	// OnStartupResponse is called when a peer has answered the Startup of the group.
	OnStartupResponse()
	// OnCaughtUp is called once, when the group has served its first linearizable read.
	OnCaughtUp()
	// RunInBackground runs work that reads or writes snapshots in the background.
	RunInBackground(func())
	// RunQuery runs a read of a state on disk in the background, with a limit on how many run at once.
	RunQuery(func())
	// OnStop is called once, when the group stops.
	OnStop()
	// Emit reports an event of the group.
	Emit(Notification)
}

// MembersSettled reports whether this node knows every membership change in its log to be committed.
func (v *View) MembersSettled() bool { return v.confIsLatest.Load() }

// Failure returns why the group has stopped on this node, nil when it has not.
func (l *Lifecycle) Failure() *string {
	if f := l.failed.Load(); f != nil {
		return &f.text
	}
	return nil
}

// IsLeader reports whether this node leads the group, as far as it knows.
func (g *Group) IsLeader() bool {
	return g.failed.Load() == nil && raft.StateType(g.Role.Load()) == raft.StateLeader
}

// Do runs do with the group's core, on the event loop. It reports false if the group has stopped.
func (g *Group) Do(do func(*replica.Replica)) bool {
	return g.Env.Post(Event{Kind: EventDo, Do: do})
}

// stopped reports whether the group serves nothing more on this node.
func (g *Group) stopped() bool {
	return g.failed.Load() != nil || g.Node.Closing.Load() || g.GroupRemoved.Load()
}

// StopError returns the error for calls to a group that has stopped.
func (g *Group) StopError() error {
	if g.Node.Closing.Load() {
		return ErrClosed
	}
	if g.GroupRemoved.Load() {
		return apply.ErrGroupRemoved
	}
	return g.failed.Load()
}

// Fail stops the group on this node. It handles no more messages, ticks or commands, so another node takes over the
// leadership. The other groups keep running.
func (g *Group) Fail(err error) {
	reason, _ := errors.AsType[*stop.Reason](err)
	f, leads := &failure{err.Error(), reason}, g.IsLeader()
	if !g.stop(f) {
		return
	}
	if leads {
		g.wakeFollowers()
	}
	g.Log.Error("group stopped on this node", "error", err)
	g.Env.Emit(Notification{Kind: GroupFailed, Detail: f.text})
}

// Halt stops a group that was removed from the cluster.
func (g *Group) Halt() {
	g.GroupRemoved.Store(true)
	g.stop(&failure{text: "the group was removed"})
	g.Env.Post(Event{Kind: EventStep})
}

func (g *Group) stop(f *failure) (first bool) {
	if !g.failed.CompareAndSwap(nil, f) {
		return false
	}
	g.Env.OnStop()
	g.Env.Enqueue(Task{stop: true})
	g.Env.Post(Event{Kind: EventStep})
	return true
}

// failAfterPanic stops the group after a panic. The other groups keep running.
func (g *Group) failAfterPanic(where string, v any) {
	if e, ok := v.(error); ok && errors.Is(e, errUnreadable) {
		g.Fail(e)
		return
	}
	g.logPanic(where, v)
	g.Fail(fmt.Errorf("panic in the %s: %v", where, v))
}
