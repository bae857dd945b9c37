package node

import (
	"errors"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// Errors of commands and reads. [AdviceOf] tells whether the command may have been applied, whether
// the same bytes can be sent again, and to which node.
var (
	// ErrNoLeader: the group had no leader until the caller's context ended, or has not started on this
	// node (see [Group.Ready]). Not applied.
	ErrNoLeader = drive.ErrNoLeader
	// ErrBehind: the context of a read at an index ended before this node had applied that index. Read
	// later, or on another node.
	ErrBehind = drive.ErrBehind
	// ErrOverloaded: the group has as many commands in flight as the options allow. Not applied;
	// try again later, on any node.
	ErrOverloaded = drive.ErrOverloaded
	// ErrWithdrawn: the caller's context ended before the call was started, for example while it was queued
	// behind a slow command. The error also matches the context's cause. Not applied.
	ErrWithdrawn = drive.ErrWithdrawn
	// ErrTooLarge: the command exceeds Options.CommandBytes. Not applied; it never will be.
	ErrTooLarge = drive.ErrTooLarge
	// ErrDiskFull: the leader's disk has no space for the command, or this node's for a snapshot.
	// Not applied; reads continue, and writes resume automatically when space is available. See [DiskShortage].
	ErrDiskFull = drive.ErrDiskFull
	// ErrMemoryFull: a member is near its memory limit, and the command may grow the state. Not applied;
	// reads and commands that free memory still work, and writes resume when memory is available.
	ErrMemoryFull = drive.ErrMemoryFull
	// ErrClosed: the node is shutting down. Not applied; ask another node.
	ErrClosed = drive.ErrClosed
	// ErrGroupFailed: the group's state machine or its storage failed on this node; Status says
	// why. Ask another node.
	ErrGroupFailed = drive.ErrGroupFailed
	// ErrQueryPanic: the state machine panicked on this read; the node's log shows where. The group continues, and the same
	// read would panic on any node.
	ErrQueryPanic = drive.ErrQueryPanic
	// ErrGroupRemoved: the group was removed from the cluster, and its id is never used again. Not
	// applied. CreateGroup returns it too.
	ErrGroupRemoved = apply.ErrGroupRemoved
	// ErrSessionExpired: the session does not exist (any more): it was closed, not used for an hour, or
	// evicted for newer sessions. This submission was not applied; whether an earlier submission of the
	// same sequence was applied can no longer be found out. Open another session.
	ErrSessionExpired = apply.ErrSessionExpired
	// ErrSequenceTooOld: the session has acknowledged the response to this sequence, or abandoned the
	// sequence. This submission was not applied; an earlier one may have been.
	ErrSequenceTooOld = apply.ErrSequenceTooOld
	// ErrSessionFull: the session has 1,024 sequences or 1 MiB of responses that it has not
	// acknowledged. This submission was not applied; repeat it under the same sequence with a newer
	// acknowledgement.
	ErrSessionFull = apply.ErrSessionFull
	// ErrUnknown: the command was proposed and its outcome was not learned in time. It may have been
	// applied, may be applied later, or never. Repeat it only if applying it twice is harmless.
	ErrUnknown = drive.ErrUnknown
)

// Errors of membership changes and leadership transfers. Each means that the request was not carried
// out. A [ChangeError] says which part of a change is in effect.
var (
	// ErrConflict: the membership is no longer the one that the change was based on. Read it again.
	ErrConflict = drive.ErrConflict
	// ErrChangePending: another change, or transfer, is in progress. Ask again later.
	ErrChangePending = drive.ErrChangePending
	// ErrNoQuorum: too few members answer for the current voters, or the new ones, to commit anything.
	// Start the members that are down, or replace them one at a time.
	ErrNoQuorum = drive.ErrNoQuorum
	// ErrInvalidChange: the change can never be made as requested.
	ErrInvalidChange = drive.ErrInvalidChange
	// ErrTransferFailed: the chosen voter did not become leader.
	ErrTransferFailed = drive.ErrTransferFailed
)

// Errors of a node that is not a member of a group, from Ready and from every call. Not applied.
var (
	// ErrNotAdded: this node waits until it is added to the group.
	ErrNotAdded = drive.ErrNotAdded
	// ErrRemoved: this node was removed from the group. It can be stopped once the change that removed
	// it has returned.
	ErrRemoved = drive.ErrRemoved
	// ErrRefused: the peers have registered a different data directory for this member. They may be another cluster with the same id: see
	// [ClusterInfo].
	ErrRefused = drive.ErrRefused
	// ErrRejoining: this node has lost its log, or the end of it, and has not fully rejoined the group
	// yet. It rejoins automatically, unless the error's text says what an operator has to do. While the node
	// waits to become a learner, the error also matches ErrRefused if the cluster expects the member at
	// this address, and ErrNotAdded otherwise. Once the node is a learner it serves calls, and only
	// Ready returns this error.
	ErrRejoining = drive.ErrNewDisk
)

// NotLeaderError says that a request for the leader reached a node that does not lead. Not applied.
type NotLeaderError struct {
	Leader uint64 // the node to ask, 0 = it is not known
}

func (e *NotLeaderError) Error() string { return e.Unwrap().Error() }

// Unwrap returns the driver's form of the error.
func (e *NotLeaderError) Unwrap() error { return &drive.NotLeaderError{Leader: e.Leader} }

// public converts an error of the driver to the type that this package exports.
func public(err error) error {
	if e, ok := errors.AsType[*drive.NotLeaderError](err); ok && !errors.Is(err, ErrUnknown) {
		return &NotLeaderError{Leader: replicaid.Member(e.Leader)}
	}
	return err
}

// Outcome says whether a command was applied.
type Outcome int

const (
	// Applied: the command is in the state of the group, once.
	Applied Outcome = iota
	// NotApplied: the command is not in the state and never will be; repeating it is safe.
	NotApplied
	// Unknown: the command may have been applied, or may yet be.
	Unknown
)

// Ask says on which node a failed command is worth retrying.
type Ask int

const (
	// AskNobody: the command fails on every node, or must not be repeated.
	AskNobody Ask = iota
	// AskAnyone: the same or another node, a moment later.
	AskAnyone
	// AskAnother: another node; this one cannot serve it.
	AskAnother
	// AskLeader: the node that Advice.Leader names.
	AskLeader
)

// Advice is what an error of a command means for its caller.
type Advice struct {
	// Outcome: may the command have been applied?
	Outcome Outcome
	// RetrySafe: sending the same bytes again cannot apply the command twice. Regardless of this field,
	// a command of a session can be repeated under its sequence after any error but ErrSessionExpired,
	// and a read after any error.
	RetrySafe bool
	// Ask: which node is worth asking.
	Ask Ask
	// Leader is the node that leads, if Ask is AskLeader.
	Leader uint64
}

// AdviceOf says what the error of Wait, Propose, Read or another call of a group means. nil is Applied.
// An error from outside this package is Unknown and not safe to repeat, unless it has a method Advice()
// Advice, as the rejections of package server do. A typed command that its Validate method rejects is not
// applied.
//
//	error              applied?  the same bytes again     ask
//	ErrUnknown         perhaps   only if twice is harmless
//	ErrNoLeader        no        yes                      anyone, later
//	ErrBehind          no        yes                      anyone, later
//	ErrOverloaded      no        yes                      anyone, later
//	ErrWithdrawn       no        yes                      anyone, later
//	ErrDiskFull        no        yes                      anyone, later
//	ErrMemoryFull      no        yes                      anyone, later
//	ErrTooLarge        no        of no use
//	ErrClosed          no        yes                      another node
//	ErrGroupFailed     no        yes                      another node
//	ErrQueryPanic      a read    of no use
//	ErrGroupRemoved    no        of no use
//	ErrSessionExpired  no        no, not even under another sequence
//	ErrSequenceTooOld  perhaps   no
//	ErrSessionFull     no        yes, the same sequence   anyone, later
//	ErrNotAdded, ErrRemoved, ErrRefused, ErrRejoining
//	                   no        yes                      another node
//	ErrConflict, ErrInvalidChange
//	                   no        of no use
//	ErrGroupExists, ErrNoGroup, ErrGroupID, ErrTooManyGroups
//	                   no        of no use
//	ErrTruncated       a read    of no use
//	ErrChangePending, ErrNoQuorum, ErrTransferFailed
//	                   no        yes                      anyone, later
//	ChangeError        in part, if it has begun: yes, it continues from there
//	NotLeaderError     no        yes                      the leader it names, or anyone
//
// For a command of a session the advice covers only this submission; an earlier submission of the same
// sequence may have been applied. [Session] takes care of that; callers of Group.GoSession must do so
// themselves.
func AdviceOf(err error) Advice {
	if err == nil {
		return Advice{Outcome: Applied}
	}
	if e, ok := errors.AsType[*ChangeError](err); ok {
		a := AdviceOf(e.Err)
		a.Outcome, a.RetrySafe = NotApplied, true
		if e.Begun {
			a.Outcome = Unknown
		}
		return a
	}
	if e, ok := errors.AsType[interface {
		error
		Advice() Advice
	}](err); ok {
		return e.Advice()
	}
	if _, ok := errors.AsType[interface {
		error
		Unsent()
	}](err); ok { // the arguments of a typed command were refused
		return Advice{Outcome: NotApplied, RetrySafe: true}
	}
	fate, leader := drive.Classify(err)
	return Advice{Outcome(fate.Outcome), fate.RetrySafe, Ask(fate.Ask), replicaid.Member(leader)}
}

// OutcomeOf says what the error of Wait, Propose or Read means for the command; it is a part of
// AdviceOf.
func OutcomeOf(err error) Outcome { return AdviceOf(err).Outcome }

// isAny reports whether err matches one of the given errors.
func isAny(err error, these ...error) bool {
	return slices.ContainsFunc(these, func(e error) bool { return errors.Is(err, e) })
}

// Errors of CreateGroup and RemoveGroup. Nothing was changed.
var (
	// ErrGroupExists: a group of that id exists already.
	ErrGroupExists = apply.ErrGroupExists
	// ErrNoGroup: no group of that id was ever created.
	ErrNoGroup = apply.ErrNoGroup
	// ErrGroupID: no group can be created or removed under that id.
	ErrGroupID = apply.ErrGroupID
	// ErrTooManyGroups: the limit on groups has been reached.
	ErrTooManyGroups = apply.ErrTooManyGroups
)

// inflightLimitError wraps ErrOverloaded. Its text is formatted lazily, because an overloaded cluster refuses
// hundreds of thousands of commands a second.
type inflightLimitError struct {
	group    uint64
	its, all int64 // commands in flight
}

func (e *inflightLimitError) Error() string {
	return fmt.Sprintf("%v: group %d has %d commands in flight, all groups together %d", ErrOverloaded, e.group, e.its, e.all)
}

func (e *inflightLimitError) Unwrap() error { return ErrOverloaded }
