package node

import (
	"errors"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
)

// Errors of commands and reads. [AdviceOf] tells whether the command may have been applied, whether
// the same bytes can be sent again, and to which node.
var (
	// ErrNoLeader: the group had no leader until the caller's context ended, or has not begun on this
	// node, which [Group.Ready] tells. Not applied.
	ErrNoLeader = drive.ErrNoLeader
	// ErrBehind: a read at an index waited until its context ended for this node to apply so much.
	// Read later, or on another node.
	ErrBehind = drive.ErrBehind
	// ErrOverloaded: the group has as many commands in flight as the options allow. Not applied;
	// try again later, on any node.
	ErrOverloaded = drive.ErrOverloaded
	// ErrTooLarge: the command exceeds Options.CommandBytes. Not applied; it never will be.
	ErrTooLarge = drive.ErrTooLarge
	// ErrDiskFull: the leader's disk has no room for more commands. Not applied; reads go on, and
	// writes are taken again by themselves when there is room.
	ErrDiskFull = drive.ErrDiskFull
	// ErrClosed: the node is shutting down. Not applied; ask another node.
	ErrClosed = drive.ErrClosed
	// ErrGroupFailed: the group's state machine or its storage failed on this node; Status says
	// why. Ask another node.
	ErrGroupFailed = drive.ErrGroupFailed
	// ErrQueryPanic: the state machine panicked on this read; the log has where. The group goes on,
	// and the same read would end so on any node.
	ErrQueryPanic = drive.ErrQueryPanic
	// ErrGroupRemoved: the group was removed from the cluster, and its id never returns. Not applied.
	// CreateGroup returns it too.
	ErrGroupRemoved = apply.ErrGroupRemoved
	// ErrSessionExpired: the session does not exist (any more): it was closed, not used for an hour,
	// or made room for newer ones. This submission was not applied; whether an earlier one of the
	// same sequence was cannot be found out any more. Open another session.
	ErrSessionExpired = apply.ErrSessionExpired
	// ErrSequenceTooOld: the session has acknowledged the answer to this sequence, or given it up.
	// This submission was not applied; an earlier one may have been.
	ErrSequenceTooOld = apply.ErrSequenceTooOld
	// ErrSessionFull: the session has 1,024 sequences or 1 MiB of answers that it has not
	// acknowledged. This submission was not applied; repeat it under the same sequence with a newer
	// acknowledgement.
	ErrSessionFull = apply.ErrSessionFull
	// ErrUnknown: the command was given to the log and its fate was not learned in time: it may
	// have been applied, it may yet be, or never. Repeat it only if it can be applied twice.
	ErrUnknown = drive.ErrUnknown
)

// Errors of changes of the members and of transfers: each says that what was asked was not done. A
// [ChangeError] says what stands.
var (
	// ErrConflict: the membership is not the one that the change was decided on. Look at it again.
	ErrConflict = drive.ErrConflict
	// ErrChangePending: another change, or transfer, is under way. Ask again later.
	ErrChangePending = drive.ErrChangePending
	// ErrNoQuorum: with the members that answer now the new voters could commit nothing, or the
	// present ones cannot. Start those that are down, or replace them, one after the other.
	ErrNoQuorum = drive.ErrNoQuorum
	// ErrInvalidChange: the change can never be made like this.
	ErrInvalidChange = drive.ErrInvalidChange
	// ErrTransferFailed: the voter that was to lead did not take over.
	ErrTransferFailed = drive.ErrTransferFailed
)

// Errors of a node that has no part in a group, from Ready and from every call. Not applied.
var (
	// ErrNotAdded: this node waits until it is added to the group.
	ErrNotAdded = drive.ErrNotAdded
	// ErrRemoved: this node was a member of the group and is none any more; it can be stopped when the change that removed it
	// has returned.
	ErrRemoved = drive.ErrRemoved
	// ErrRefused: the others know this member with another data directory. They may be another cluster with the same id: see
	// [Node.MeetsNamesake].
	ErrRefused = drive.ErrRefused
	// ErrNewDisk: this node has lost its log, or the end of it, and does not have its member's part in the group again yet. It
	// gets there by itself, unless the text says what a person has to do. While it waits to be a learner the error is
	// ErrRefused too if the cluster looks for the member here, else ErrNotAdded. A learner serves calls, and only Ready returns it.
	ErrNewDisk = drive.ErrNewDisk
)

// NotLeaderError says that a node that was asked as the leader is not. Not applied.
type NotLeaderError struct {
	Leader uint64 // the node to ask, 0 = it is not known
}

func (e *NotLeaderError) Error() string { return e.Unwrap().Error() }

// Unwrap returns the same error as the driver has it.
func (e *NotLeaderError) Unwrap() error { return &drive.NotLeaderError{Leader: e.Leader} }

// public returns an error of the driver as callers of this package know it.
func public(err error) error {
	if e, ok := errors.AsType[*drive.NotLeaderError](err); ok && !errors.Is(err, ErrUnknown) {
		return &NotLeaderError{Leader: lifeid.Member(e.Leader)}
	}
	return err
}

// Outcome is what became of a command.
type Outcome int

const (
	// Applied: the command is in the state of the group, once.
	Applied Outcome = iota
	// NotApplied: the command is not in the state and never will be; repeating it is safe.
	NotApplied
	// Unknown: the command may have been applied, or may yet be.
	Unknown
)

// Ask says where a command that ended with an error has a chance.
type Ask int

const (
	// AskNobody: the same bytes end the same everywhere, or must not be repeated.
	AskNobody Ask = iota
	// AskAnyone: the same or another node, a moment later.
	AskAnyone
	// AskAnother: another node; this one cannot.
	AskAnother
	// AskLeader: the node that Advice.Leader names.
	AskLeader
)

// Advice is what an error of a command means for its caller.
type Advice struct {
	// Outcome: may the command have been applied?
	Outcome Outcome
	// RetrySafe: the same bytes can be given to the cluster again and are not applied twice for it.
	// A command of a session can be repeated under its sequence after any error but
	// ErrSessionExpired; a read after any.
	RetrySafe bool
	// Ask: which node is worth asking.
	Ask Ask
	// Leader is the node that leads, with AskLeader.
	Leader uint64
}

// AdviceOf says what the error of Wait, Propose, Read or another call of a group means. nil is
// Applied; an error that is none of this package is Unknown, and not safe to repeat, unless it has
// a method Advice() Advice: package server refuses commands with such errors. What the method Validate of a typed command
// refuses is not applied.
//
//	error              applied?  the same bytes again     ask
//	ErrUnknown         perhaps   only if twice is harmless
//	ErrNoLeader        no        yes                      anyone, later
//	ErrBehind          no        yes                      anyone, later
//	ErrOverloaded      no        yes                      anyone, later
//	ErrDiskFull        no        yes                      anyone, later
//	ErrTooLarge        no        of no use
//	ErrClosed          no        yes                      another node
//	ErrGroupFailed     no        yes                      another node
//	ErrQueryPanic      a read    of no use
//	ErrGroupRemoved    no        of no use
//	ErrSessionExpired  no        no, not even under another sequence
//	ErrSequenceTooOld  perhaps   no
//	ErrSessionFull     no        yes, the same sequence   anyone, later
//	ErrNotAdded, ErrRemoved, ErrRefused, ErrNewDisk
//	                   no        yes                      another node
//	ErrConflict, ErrInvalidChange
//	                   no        of no use
//	ErrGroupExists, ErrNoGroup, ErrGroupID, ErrTooManyGroups
//	                   no        of no use
//	ErrTruncated       a read    of no use
//	ErrChangePending, ErrNoQuorum, ErrTransferFailed
//	                   no        yes                      anyone, later
//	ChangeError        in part, if it has begun: yes, it goes on from there
//	NotLeaderError     no        yes                      the leader it names, or anyone
//
// What is said of a command of a session is said of one submission of it; an earlier one of the same
// sequence may have been applied. [Session] minds that, and callers of Group.GoSession do.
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
	fate, leader := drive.FateOf(err)
	return Advice{Outcome(fate.Outcome), fate.RetrySafe, Ask(fate.Ask), lifeid.Member(leader)}
}

// OutcomeOf says what the error of Wait, Propose or Read means for the command; it is a part of
// AdviceOf.
func OutcomeOf(err error) Outcome { return AdviceOf(err).Outcome }

// isAny reports whether an error is one of these.
func isAny(err error, these ...error) bool {
	return slices.ContainsFunc(these, func(e error) bool { return errors.Is(err, e) })
}

// Refusals of CreateGroup and RemoveGroup. Nothing was changed.
var (
	// ErrGroupExists: a group of that id exists already.
	ErrGroupExists = apply.ErrGroupExists
	// ErrNoGroup: no group of that id was ever created.
	ErrNoGroup = apply.ErrNoGroup
	// ErrGroupID: the id is not one that a group can be created or removed under.
	ErrGroupID = apply.ErrGroupID
	// ErrTooManyGroups: there is no room for another group.
	ErrTooManyGroups = apply.ErrTooManyGroups
)

// noRoomError is an ErrOverloaded. Its text is only made when somebody reads it: a cluster with too much to do refuses
// hundreds of thousands of commands a second.
type noRoomError struct {
	group    uint64
	its, all int64 // commands in flight
}

func (e *noRoomError) Error() string {
	return fmt.Sprintf("%v: group %d has %d commands in flight, all groups together %d", ErrOverloaded, e.group, e.its, e.all)
}

func (e *noRoomError) Unwrap() error { return ErrOverloaded }
