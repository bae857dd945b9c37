package drive

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/errcode"
)

// The errors that end commands, reads and changes of the membership. Package node documents them for users.
var (
	ErrNoLeader       = errors.New("node: no leader")
	ErrBehind         = errors.New("node: requested index is not applied on this node yet")
	ErrOverloaded     = errors.New("node: overloaded")
	ErrWithdrawn      = errors.New("node: request canceled while queued")
	ErrTooLarge       = errors.New("node: command too large")
	ErrDiskFull       = errors.New("node: disk full")
	ErrMemoryFull     = errors.New("node: memory full")
	ErrClosed         = errors.New("node: closed")
	ErrGroupFailed    = errors.New("node: group failed")
	ErrQueryPanic     = errors.New("node: panic in a query")
	ErrUnknown        = errcode.ErrNodeUnknown
	ErrConflict       = errors.New("node: the membership has changed")
	ErrChangePending  = errors.New("node: another membership change or leadership transfer is in progress")
	ErrNoQuorum       = errors.New("node: no response from a quorum of voters")
	ErrInvalidChange  = errors.New("node: invalid change")
	ErrTransferFailed = errors.New("node: leadership transfer failed")
	ErrNotAdded       = errors.New("node: waiting to be added")
	ErrRemoved        = errors.New("node: removed")
	ErrRefused        = errors.New("node: rejected by peers")
	ErrRejoining      = errors.New("node: new disk")
)

// Errors of requests between nodes that users do not see, because the node repeats the request.
var (
	ErrNotLeader       = errors.New("node: not the leader")
	ErrTransferFirst   = errors.New("node: leadership must be transferred first")
	ErrNewVoters       = errors.New("node: no response from the new voters")
	ErrBusy            = errors.New("node: too many concurrent requests")
	ErrGroupNotRunning = errors.New("node: group not running on the target node")
)

// OnlyVoterError is the startup error of a node whose log is corrupt and cannot be repaired from a peer.
func OnlyVoterError(damage error) error {
	return fmt.Errorf("this node is the only voter, so its log cannot be repaired from a peer; run connect recover on its "+
		"data directory to see what a repair would lose, and see \"What to do about damage\" in docs/incidents.md: %w", damage)
}

// NotLeaderError says that a request for the leader reached another node. The request was not applied.
type NotLeaderError struct {
	Leader uint64 // the node to ask, 0 = not known
}

func (e *NotLeaderError) Error() string {
	if e.Leader == 0 {
		return "node: not the leader; leader unknown"
	}
	return fmt.Sprintf("node: not the leader; the leader is node %d", replicaid.Member(e.Leader))
}

// Outcome states whether a command was applied. The values match node.Outcome.
type Outcome int

// The outcomes.
const (
	Applied Outcome = iota
	NotApplied
	Unknown
)

// RetryTarget identifies the node on which a failed command can be retried. The values match node.RetryTarget.
type RetryTarget int

// The retry targets.
const (
	RetryNowhere RetryTarget = iota
	RetryOnAnyNode
	RetryOnAnotherNode
	RetryOnLeader
)

// ErrorClass describes the outcome of a failed command, and how it can be retried.
type ErrorClass struct {
	Outcome   Outcome
	RetrySafe bool // the same bytes can be sent again, without being applied twice
	Target    RetryTarget
}

// Codes in a reply to a forwarded command. errorTable has the others.
const (
	replyApplied   = 0
	replyNotLeader = 1 // certainly not applied: the forwarding node sends it again to the leader that it knows
	replyUnknown   = 2
)

// errorTable has, for each error, its code in a reply to a forwarded command, its name in the answer to a control
// request, and what it means for a command. Codes and names are part of the peer protocol; an error without one
// travels as unknown. If an error matches several rows, the first one counts.
var errorTable = []struct {
	err   error
	reply byte
	name  string
	ErrorClass
}{
	{ErrUnknown, replyUnknown, "unknown", ErrorClass{Unknown, false, RetryNowhere}},
	{ErrNoLeader, 8, "", ErrorClass{NotApplied, true, RetryOnAnyNode}},
	{ErrBehind, 0, "", ErrorClass{NotApplied, true, RetryOnAnyNode}},
	{ErrOverloaded, 3, "", ErrorClass{NotApplied, true, RetryOnAnyNode}},
	{ErrWithdrawn, 0, "", ErrorClass{NotApplied, true, RetryOnAnyNode}},
	{ErrDiskFull, 5, "", ErrorClass{NotApplied, true, RetryOnAnyNode}},
	{ErrMemoryFull, 5, "", ErrorClass{NotApplied, true, RetryOnAnyNode}}, // shares its code; see leaderError
	{ErrTooLarge, 4, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{ErrClosed, 6, "closed", ErrorClass{NotApplied, true, RetryOnAnotherNode}},
	{ErrGroupFailed, 7, "group failed", ErrorClass{NotApplied, true, RetryOnAnotherNode}},
	{ErrQueryPanic, 16, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{shard.ErrNotOwner, 17, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{shard.ErrFatalRead, 18, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{shard.ErrResponseTooLarge, 19, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{apply.ErrGroupRemoved, 9, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{ErrNotAdded, replyNotLeader, "", ErrorClass{NotApplied, true, RetryOnAnotherNode}},
	{ErrRemoved, replyNotLeader, "", ErrorClass{NotApplied, true, RetryOnAnotherNode}},
	{ErrRefused, replyNotLeader, "", ErrorClass{NotApplied, true, RetryOnAnotherNode}},
	{ErrRejoining, replyNotLeader, "", ErrorClass{NotApplied, true, RetryOnAnotherNode}},
	{ErrConflict, 0, "conflict", ErrorClass{NotApplied, true, RetryNowhere}},
	{ErrChangePending, 0, "pending", ErrorClass{NotApplied, true, RetryOnAnyNode}},
	{ErrNoQuorum, 0, "no quorum", ErrorClass{NotApplied, true, RetryOnAnyNode}},
	{ErrInvalidChange, 0, "invalid", ErrorClass{NotApplied, true, RetryNowhere}},
	{ErrTransferFailed, 0, "transfer failed", ErrorClass{NotApplied, true, RetryOnAnyNode}},
	{apply.ErrGroupExists, 0, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{apply.ErrNoGroup, 0, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{apply.ErrGroupID, 0, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{apply.ErrTooManyGroups, 0, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{apply.ErrSessionExpired, 10, "", ErrorClass{NotApplied, false, RetryNowhere}},
	{apply.ErrSequenceTooOld, 11, "", ErrorClass{Unknown, false, RetryNowhere}},
	{apply.ErrSessionFull, 12, "", ErrorClass{NotApplied, true, RetryOnAnyNode}},
	{idempotency.ErrKeyReused, 13, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{idempotency.ErrKeyLimit, 14, "", ErrorClass{NotApplied, true, RetryOnAnyNode}},
	{idempotency.ErrFailureGone, 20, "", ErrorClass{NotApplied, true, RetryNowhere}}, // before the error that it wraps
	{idempotency.ErrResponseGone, 15, "", ErrorClass{NotApplied, true, RetryNowhere}},
	{ErrTransferFirst, 0, "transfer first", ErrorClass{Unknown, false, RetryNowhere}},
	{ErrNotLeader, 0, "not leader", ErrorClass{Unknown, false, RetryNowhere}},
	{ErrNewVoters, 0, "new voters", ErrorClass{Unknown, false, RetryNowhere}},
	{ErrBusy, 0, "busy", ErrorClass{Unknown, false, RetryNowhere}},
	{ErrGroupNotRunning, 0, "no group", ErrorClass{Unknown, false, RetryNowhere}},
}

// Classify returns what an error means for its command, and the leader if the error names one. nil means Applied; an
// error that is not in the table means Unknown.
func Classify(err error) (f ErrorClass, leader uint64) {
	if err == nil {
		return ErrorClass{Outcome: Applied}, 0
	}
	for _, v := range errorTable {
		if errors.Is(err, v.err) {
			return v.ErrorClass, 0
		}
	}
	e, ok := errors.AsType[*NotLeaderError](err)
	switch {
	case ok && e.Leader == 0:
		return ErrorClass{NotApplied, true, RetryOnAnyNode}, 0
	case ok:
		return ErrorClass{NotApplied, true, RetryOnLeader}, e.Leader
	}
	return ErrorClass{Outcome: Unknown}, 0
}

// ErrorName returns the name of an error in an answer to a control request.
func ErrorName(err error) string {
	for _, v := range errorTable {
		if v.name != "" && errors.Is(err, v.err) {
			return v.name
		}
	}
	return "unknown"
}

// NamedError returns the error of a name, ErrUnknown for a name that is not known.
func NamedError(name string) error {
	for _, v := range errorTable {
		if v.name == name && name != "" {
			return v.err
		}
	}
	return ErrUnknown
}

// replyOf returns the code of an error in a reply to forwarded commands.
func replyOf(err error) byte {
	if err == nil {
		return replyApplied
	}
	if _, ok := errors.AsType[*NotLeaderError](err); ok {
		return replyNotLeader
	}
	for _, v := range errorTable {
		if v.reply != 0 && errors.Is(err, v.err) {
			return v.reply
		}
	}
	return replyUnknown
}

// repliedError returns the error that a reply code stands for, nil when it is not known.
func repliedError(reply byte) error {
	for _, v := range errorTable {
		if v.reply == reply && reply > replyNotLeader {
			return v.err
		}
	}
	return nil
}

// leaderError returns the error for a known reply code and its text. The text tells ErrMemoryFull from ErrDiskFull.
func leaderError(reply byte, text string) error {
	if where, ok := strings.CutPrefix(text, ErrMemoryFull.Error()); ok {
		return fmt.Errorf("%w%s", ErrMemoryFull, where)
	}
	return fmt.Errorf("%w (leader: %s)", repliedError(reply), text)
}

// isNotLeaderReply reports whether a reply means that the node cannot lead now and has applied nothing, so another node can
// be asked.
func isNotLeaderReply(reply byte) bool {
	if reply == replyNotLeader {
		return true
	}
	switch repliedError(reply) {
	case ErrNoLeader, ErrClosed, ErrGroupFailed:
		return true
	}
	return false
}

// IsAny reports whether err matches one of the targets.
func IsAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// UnknownOutcome returns an ErrUnknown with the reason why the outcome is not known.
func UnknownOutcome(why string) error { return fmt.Errorf("%w: %s", ErrUnknown, why) }

// FromCore wraps an error of package replica in the matching error of this package.
func FromCore(err error) error {
	for _, pair := range [...][2]error{
		{replica.ErrConflict, ErrConflict}, {replica.ErrChangePending, ErrChangePending},
		{replica.ErrNewVoters, ErrNewVoters}, // first: such an error also matches ErrNoQuorum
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
