package drive

import (
	"errors"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/wal"
)

// Group is the state of one Raft group that all stages on this node share.
//
// Invariant: the exported, non-atomic fields are set before the group starts, and are not reassigned afterwards.
type Group struct {
	ID     uint64
	Node   *Node
	Logger *slog.Logger

	// Package node and the simulation implement these interfaces. None of their methods blocks.
	Events         EventQueue
	ApplyStage     ApplyStage
	Limiter        Limiter
	SnapshotSender SnapshotSender
	Observer       Observer
	// CheckShardCall, if set, may reject a call that a local or remote dispatcher has sent to this replica. It must not block.
	CheckShardCall func(*Call) error
	// Watched is set while clients of this node watch the group; see replica.Replica.SetWatched.
	Watched atomic.Bool
	// outvoted is set while an agreeing quorum contradicts this replica; see outvoted.go.
	outvoted atomic.Bool
	// dispatcher is nil for a replica; see NewDispatcher.
	dispatcher *dispatcher
	// driver runs this replica. Only functions that are passed to Do may use it.
	driver *Driver

	// InitialMembers lists the members that bootstrap the group. Any other node waits until it is added.
	InitialMembers []uint64
	// CreatedAtRuntime is true if the group was created at run time. InitialMembers then comes from the log of group 1.
	CreatedAtRuntime bool
	Applier          *Applier
	Startup          Startup
	Snapshots        Snapshots
	Removal          RemovalTracker
	Rebuilder        Rebuilder
	// DiskState stores the state of an on-disk state machine. It is nil for an in-memory state machine.
	DiskState StateStore
	// HasUserStore is set if the state machine is a statemachine.Store.
	HasUserStore bool
	// HasUserRestore is set if the user's code loads the snapshots, and not Connect's decoder or storage.
	HasUserRestore bool
	// StartChecker is nil unless the state machine implements it.
	StartChecker StartChecker
	// Deadlines is nil unless ticks are proposed for the state machine; see overdue.go.
	Deadlines Deadlines
	// DeferredStart is nil if the group could start without querying its peers.
	DeferredStart atomic.Pointer[DeferredStart]
	raftLog       atomic.Pointer[wal.Group]
	View
	Lifecycle
	replicatedClock clocks.Replicated
	// reservedMemory is the sum of Call.reservedMemory over the calls of this group.
	reservedMemory atomic.Int64
}

func (g *Group) initParts() {
	g.Startup.group, g.Snapshots.group, g.Removal.group, g.Rebuilder.group = g, g, g, g
}

// RaftLog returns the group's part of the node's log.
func (g *Group) RaftLog() *wal.Group { return g.raftLog.Load() }

// View is the state of a group that its event loop publishes for the other stages.
type View struct {
	Role, Leader, Term, Commit atomic.Uint64
	LeaderSince                atomic.Int64 // the tick at which Leader last changed
	Quiesced                   atomic.Bool
	// RedundantAckIndex is the commit index if a follower's MsgAppResp at or below that index cannot cause the leader to send anything,
	// and 0 otherwise. Such responses do not wake the event loop.
	RedundantAckIndex atomic.Uint64
	// CutOff is set on a leader whose quorum is silent; see silence.go.
	CutOff atomic.Bool
	// hasCandidateUntil is the tick until which another member is taken to be campaigning.
	hasCandidateUntil atomic.Int64
	// commitStallTicks is CommitStall in ticks.
	commitStallTicks atomic.Int64
	// raftAppliedIndex is the applied index as reported to raft. The log must not be compacted beyond it.
	raftAppliedIndex atomic.Uint64
	// conf is the newest configuration that is known to be committed.
	conf atomic.Pointer[pb.ConfState]
	// confIsLatest is set if conf reflects every membership change in the log, committed or not.
	confIsLatest atomic.Bool
	// readForwardTarget is the leader to which this node forwards reads during a blocking snapshot, or 0. It is set when the
	// leader responds to a PermitMessage, and cleared when it disconnects or rejects a read.
	readForwardTarget atomic.Uint64
	// publishedSnapshot holds a copy of Driver.blocking; see enterPhase.
	publishedSnapshot atomic.Value
	// mayCompactUntil is the clocks.Moment.Elapsed at which this member's lease ends; see compaction.go.
	mayCompactUntil atomic.Int64
}

// Lifecycle records the progress of a group on this node from startup to shutdown.
type Lifecycle struct {
	// NeedsVoterConfirmation is set while the log is empty and the node queries its peers to find out whether the group already exists.
	NeedsVoterConfirmation atomic.Bool
	// Started is set once the core and the state machine are running.
	Started atomic.Bool
	// startedAt is the tick at which Started was set.
	startedAt atomic.Int64
	// CaughtUp is set once the group has served a linearizable read.
	CaughtUp atomic.Bool
	// GroupRemoved is set if the whole group was removed from the cluster.
	GroupRemoved atomic.Bool
	// Halted is set if the replica was stopped deliberately, because the group was removed or the replica is being evicted.
	Halted atomic.Bool
	// failed is set when the group stops. It is never cleared.
	failed atomic.Pointer[failure]
}

// failure is the error that calls to a stopped group return. It wraps only ErrGroupFailed and a applyerror.Reason. If it wrapped
// other causes, such as ErrDiskFull, callers would mistake them for the outcome of their own call.
type failure struct {
	text   string
	reason *applyerror.Reason // nil unless the state machine caused the failure
	code   errcode.Code
}

func (f *failure) ErrorCode() errcode.Code { return f.code }

func (f *failure) Error() string { return ErrGroupFailed.Error() + ": " + f.text }

func (f *failure) Unwrap() []error {
	if f.reason == nil {
		return []error{ErrGroupFailed}
	}
	return []error{ErrGroupFailed, f.reason}
}

// EventQueue connects a group to its event loop. It wraps an [Inbox]; node/stages.go implements it.
type EventQueue interface {
	// Post queues an event, which the event loop passes to [Driver.Step]. It reports false if the queue is closed.
	// Any goroutine may call Post; only the event loop calls the other methods.
	Post(Event) bool
	// SetDeferrable declares which events the core cannot process yet. Those events do not wake the event loop.
	SetDeferrable(replica.Deferrable)
	// StepAfter posts an EventStep after a delay.
	StepAfter(time.Duration)
	// Drain passes all queued events to [Driver.Step] before it returns.
	Drain()
	// Close closes the queue and returns the remaining events.
	Close() Input
}

// ApplyStage runs the work of a group that calls the state machine or accesses snapshot files.
type ApplyStage interface {
	// Enqueue queues a task for [Applier.Do]. Tasks run one at a time, in order. Enqueue reports false if the queue is closed.
	Enqueue(Task) bool
	// RunInBackground runs snapshot I/O concurrently with the tasks.
	RunInBackground(func())
	// RunQuery runs a query of an on-disk state machine concurrently with the tasks. The number of such queries is limited.
	RunQuery(func())
}

// Limiter limits the number and the total size of the calls in flight.
type Limiter interface {
	// Reserve reserves capacity for a call. It fails if no capacity is left, or if other calls are waiting for capacity.
	Reserve(*Call) error
	// Release frees the capacity that was reserved for a call.
	Release(*Call)
}

// SnapshotSender sends snapshots, and the messages that coordinate blocking snapshots, to other members.
type SnapshotSender interface {
	// SendSnapshot streams the snapshot file that m refers to, and then calls done with the result.
	SendSnapshot(to uint64, m *pb.Message, done func(error))
	// SendPermitMessage sends m to [Driver.HandlePermitMessage] on another member.
	SendPermitMessage(to uint64, m PermitMessage)
}

// Observer is notified of changes in a group. Any stage may call it.
type Observer interface {
	// OnStartupResponse is called when a peer responds to a request from the group's [DeferredStart].
	OnStartupResponse()
	// OnStart is called when the group starts.
	OnStart()
	// OnCaughtUp is called once, when the group has served its first linearizable read.
	OnCaughtUp()
	// OnMembershipChange is called when a new membership was applied. sameMembers is true if only incarnations have changed.
	OnMembershipChange(m *apply.Membership, sameMembers bool)
	// OnStop is called once, when the group stops.
	OnStop()
	// Emit publishes a notification to the node's event subscribers.
	Emit(Notification)
}

// MembersSettled reports whether every membership change in the local log is known to be committed.
func (v *View) MembersSettled() bool { return v.confIsLatest.Load() }

// Failure returns the reason why the group stopped on this node, or nil if it has not stopped.
func (l *Lifecycle) Failure() *string {
	if f := l.failed.Load(); f != nil {
		return &f.text
	}
	return nil
}

// IsLeader reports whether the local replica is running and in the leader state.
func (g *Group) IsLeader() bool {
	return g.failed.Load() == nil && raft.StateType(g.Role.Load()) == raft.StateLeader
}

// Do schedules do to run on the event loop. It reports false if the event queue is closed.
func (g *Group) Do(do func(*replica.Replica)) bool {
	return g.Events.Post(Event{Kind: EventDo, Do: do})
}

// Stopped reports whether the group has failed or was halted, or the node is closing.
func (g *Group) Stopped() bool {
	return g.failed.Load() != nil || g.Node.Closing.Load() || g.Halted.Load()
}

// StopError returns the error for calls to a group that has stopped.
func (g *Group) StopError() error {
	if g.Node.Closing.Load() {
		return ErrClosed
	}
	if g.GroupRemoved.Load() {
		return apply.ErrGroupRemoved
	}
	if g.Halted.Load() {
		return errEvicted
	}
	return g.failed.Load()
}

// Fail stops the group on this node. It handles no more messages, ticks or commands, so another node takes over the
// leadership. The other groups keep running. Corrupt Maps on disk are rebuilt instead, if the group has other members.
func (g *Group) Fail(err error) {
	if started := g.Rebuilder.start(err); !started {
		g.failPermanently(err)
	}
}

func (g *Group) failPermanently(err error) {
	reason, _ := errors.AsType[*applyerror.Reason](err)
	f, leads := &failure{text: applyerror.Printable(err).Error(), reason: reason, code: errcode.Of(err)}, g.IsLeader()
	if !g.stop(f) {
		return
	}
	if leads {
		g.wakeFollowers()
	}
	g.Logger.Error("group stopped on this node", "error", err)
	g.Observer.Emit(Notification{Kind: GroupFailed, Detail: f.text})
}

// Halt stops a group that was removed from the cluster.
func (g *Group) Halt() {
	g.GroupRemoved.Store(true)
	g.halt("the group was removed")
}

func (g *Group) halt(reason string) {
	g.Halted.Store(true)
	g.stop(&failure{text: reason, code: errcode.Other})
	g.Events.Post(Event{Kind: EventStep})
}

func (g *Group) stop(f *failure) (first bool) {
	if !g.failed.CompareAndSwap(nil, f) {
		return false
	}
	g.Observer.OnStop()
	g.ApplyStage.Enqueue(Task{stop: true})
	g.Events.Post(Event{Kind: EventStep})
	return true
}

// recoverAsError, when deferred, logs a panic of the state machine at an index, and stores it in *err.
func (g *Group) recoverAsError(err *error, where string, index uint64) {
	if v := recover(); v != nil {
		g.logPanic(where, v)
		*err = applyerror.OfPanic(v, "", index)
	}
}

// logPanic logs a panic with its stack.
func (g *Group) logPanic(where string, v any) {
	g.Logger.Error("panic", "where", where, "value", v, "stack", string(debug.Stack()))
}
