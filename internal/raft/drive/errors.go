package drive

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/internal/raft/replica"
)

// The errors that end commands, reads and changes of the membership. Package node tells users what they mean.
var (
	ErrNoLeader       = errors.New("node: no leader")
	ErrBehind         = errors.New("node: the index is not applied here")
	ErrOverloaded     = errors.New("node: overloaded")
	ErrTooLarge       = errors.New("node: command too large")
	ErrDiskFull       = errors.New("node: disk full")
	ErrClosed         = errors.New("node: closed")
	ErrGroupFailed    = errors.New("node: group failed")
	ErrQueryPanic     = errors.New("node: panic in a query")
	ErrUnknown        = errors.New("node: outcome unknown")
	ErrConflict       = errors.New("node: the membership has changed")
	ErrChangePending  = errors.New("node: another change is under way")
	ErrNoQuorum       = errors.New("node: no majority of the voters answers")
	ErrInvalidChange  = errors.New("node: invalid change")
	ErrTransferFailed = errors.New("node: leadership not transferred")
	ErrNotAdded       = errors.New("node: waits to be added")
	ErrRemoved        = errors.New("node: removed")
	ErrRefused        = errors.New("node: refused by the others")
	ErrNewDisk        = errors.New("node: new disk")
)

// Errors of requests between nodes that users do not see: the request is made again.
var (
	ErrNotLeader     = errors.New("node: not the leader")
	ErrTransferFirst = errors.New("node: the leader must hand over first")
	ErrNewVoters     = errors.New("node: the new voters do not answer")
	ErrBusy          = errors.New("node: too many requests at once")
	ErrNotHere       = errors.New("node: the group does not run there")
)

// OnlyVoterError says why a node does not start whose log is damaged when no other node can repair it, and where its
// operator reads what is left to do.
func OnlyVoterError(damage error) error {
	return fmt.Errorf("this node is the only voter, so no other one can tell what is missing; see "+
		"\"What to do about damage\" in docs/incidents.md: %w", damage)
}

// NotLeaderError says that a node that was asked as the leader is not. Not applied.
type NotLeaderError struct {
	Leader uint64 // the node to ask, 0 = not known
}

func (e *NotLeaderError) Error() string {
	if e.Leader == 0 {
		return "node: not the leader, and the leader is not known"
	}
	return fmt.Sprintf("node: not the leader; ask node %d", lifeid.Member(e.Leader))
}

// Outcome is what became of a command. The numbers are those of node.Outcome.
type Outcome int

// The outcomes.
const (
	Applied Outcome = iota
	NotApplied
	Unknown
)

// Ask is where a command that ended with an error has a chance. The numbers are those of node.Ask.
type Ask int

// Where to ask.
const (
	AskNobody Ask = iota
	AskAnyone
	AskAnother
	AskLeader
)

// Fate is what an error means for the command that it ends.
type Fate struct {
	Outcome   Outcome
	RetrySafe bool // the same bytes can be sent again, and are not applied twice for it
	Ask       Ask
}

// The outcomes that a reply to a forwarded command names beside the errors of the table.
const (
	replyApplied   = 0
	replyNotLeader = 1 // surely not applied: the node that has forwarded it asks its own leader again
	replyUnknown   = 2
)

// verdicts is everything that is known about an error: its number in a reply to forwarded commands, its name in
// an answer to a control request, and what it means for a command. Numbers and names are part of the peer
// protocol; an error without one travels as unknown. An error of several classes is taken for the first one.
var verdicts = []struct {
	err   error
	reply byte
	name  string
	Fate
}{
	{ErrUnknown, replyUnknown, "unknown", Fate{Unknown, false, AskNobody}},
	{ErrNoLeader, 8, "", Fate{NotApplied, true, AskAnyone}},
	{ErrBehind, 0, "", Fate{NotApplied, true, AskAnyone}},
	{ErrOverloaded, 3, "", Fate{NotApplied, true, AskAnyone}},
	{ErrDiskFull, 5, "", Fate{NotApplied, true, AskAnyone}},
	{ErrTooLarge, 4, "", Fate{NotApplied, true, AskNobody}},
	{ErrClosed, 6, "closed", Fate{NotApplied, true, AskAnother}},
	{ErrGroupFailed, 7, "group failed", Fate{NotApplied, true, AskAnother}},
	{ErrQueryPanic, 0, "", Fate{NotApplied, true, AskNobody}},
	{apply.ErrGroupRemoved, 9, "", Fate{NotApplied, true, AskNobody}},
	{ErrNotAdded, replyNotLeader, "", Fate{NotApplied, true, AskAnother}},
	{ErrRemoved, replyNotLeader, "", Fate{NotApplied, true, AskAnother}},
	{ErrRefused, replyNotLeader, "", Fate{NotApplied, true, AskAnother}},
	{ErrNewDisk, replyNotLeader, "", Fate{NotApplied, true, AskAnother}},
	{ErrConflict, 0, "conflict", Fate{NotApplied, true, AskNobody}},
	{ErrChangePending, 0, "pending", Fate{NotApplied, true, AskAnyone}},
	{ErrNoQuorum, 0, "no quorum", Fate{NotApplied, true, AskAnyone}},
	{ErrInvalidChange, 0, "invalid", Fate{NotApplied, true, AskNobody}},
	{ErrTransferFailed, 0, "transfer failed", Fate{NotApplied, true, AskAnyone}},
	{apply.ErrGroupExists, 0, "", Fate{NotApplied, true, AskNobody}},
	{apply.ErrNoGroup, 0, "", Fate{NotApplied, true, AskNobody}},
	{apply.ErrGroupID, 0, "", Fate{NotApplied, true, AskNobody}},
	{apply.ErrTooManyGroups, 0, "", Fate{NotApplied, true, AskNobody}},
	{apply.ErrSessionExpired, 10, "", Fate{NotApplied, false, AskNobody}},
	{apply.ErrSequenceTooOld, 11, "", Fate{Unknown, false, AskNobody}},
	{apply.ErrSessionFull, 12, "", Fate{NotApplied, true, AskAnyone}},
	{ErrTransferFirst, 0, "transfer first", Fate{Unknown, false, AskNobody}},
	{ErrNotLeader, 0, "not leader", Fate{Unknown, false, AskNobody}},
	{ErrNewVoters, 0, "new voters", Fate{Unknown, false, AskNobody}},
	{ErrBusy, 0, "busy", Fate{Unknown, false, AskNobody}},
	{ErrNotHere, 0, "no group", Fate{Unknown, false, AskNobody}},
}

// FateOf says what the error of a command means for it, and which node leads when the error tells. nil is
// applied; an error that is not known is unknown.
func FateOf(err error) (f Fate, leader uint64) {
	if err == nil {
		return Fate{Outcome: Applied}, 0
	}
	for _, v := range verdicts {
		if errors.Is(err, v.err) {
			return v.Fate, 0
		}
	}
	e, ok := errors.AsType[*NotLeaderError](err)
	switch {
	case ok && e.Leader == 0:
		return Fate{NotApplied, true, AskAnyone}, 0
	case ok:
		return Fate{NotApplied, true, AskLeader}, e.Leader
	}
	return Fate{Outcome: Unknown}, 0
}

// ErrorName returns the name of an error in an answer to a control request.
func ErrorName(err error) string {
	for _, v := range verdicts {
		if v.name != "" && errors.Is(err, v.err) {
			return v.name
		}
	}
	return "unknown"
}

// NamedError returns the error of a name, ErrUnknown for a name that is not known.
func NamedError(name string) error {
	for _, v := range verdicts {
		if v.name == name && name != "" {
			return v.err
		}
	}
	return ErrUnknown
}

// replyOf returns the number of an error in a reply to forwarded commands.
func replyOf(err error) byte {
	if err == nil {
		return replyApplied
	}
	if _, ok := errors.AsType[*NotLeaderError](err); ok {
		return replyNotLeader
	}
	for _, v := range verdicts {
		if v.reply != 0 && errors.Is(err, v.err) {
			return v.reply
		}
	}
	return replyUnknown
}

// repliedError returns the class of error that a number stands for, nil when it is not known.
func repliedError(reply byte) error {
	for _, v := range verdicts {
		if v.reply == reply && reply > replyNotLeader {
			return v.err
		}
	}
	return nil
}

// leaderless reports whether a reply means that the node that was asked cannot lead now, and that nothing was
// applied: another one can be asked.
func leaderless(reply byte) bool {
	if reply == replyNotLeader {
		return true
	}
	switch repliedError(reply) {
	case ErrNoLeader, ErrClosed, ErrGroupFailed:
		return true
	}
	return false
}

// UnknownFor wraps why the fate of a command is not known.
func UnknownFor(why string) error { return fmt.Errorf("%w: %s", ErrUnknown, why) }

// FromCore gives the errors of the core the names that callers know.
func FromCore(err error) error {
	for _, pair := range [...][2]error{
		{replica.ErrConflict, ErrConflict}, {replica.ErrChangePending, ErrChangePending},
		{replica.ErrNewVoters, ErrNewVoters}, // before ErrNoQuorum, which it is too
		{replica.ErrNoQuorum, ErrNoQuorum}, {replica.ErrInvalidChange, ErrInvalidChange},
		{replica.ErrTransferFirst, ErrTransferFirst}, {replica.ErrNotLeader, ErrNotLeader},
		{replica.ErrOverwritten, ErrNotLeader}, {replica.ErrTransferPending, ErrChangePending},
		{replica.ErrTransferTarget, ErrInvalidChange}, {replica.ErrTransferFailed, ErrTransferFailed},
	} {
		if errors.Is(err, pair[0]) {
			return fmt.Errorf("%w (%w)", pair[1], err)
		}
	}
	return err
}
