package server

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// failure is what a client is told when its command got no answer of the service. The table in
// doc.go lists all of them for users.
type failure struct {
	status wire.Status
	text   string // of a RESP error; its first word names the kind
}

// failures has the failures that are certain: nothing was applied.
var failures = [...]struct {
	err error
	failure
}{
	{node.ErrSessionExpired, failure{wire.SessionExpired,
		"SESSIONEXPIRED the session is not known any more; not applied by this attempt"}},
	{node.ErrSequenceTooOld, failure{wire.SequenceTooOld,
		"SEQUENCETOOOLD its answer was acknowledged before; this attempt changes nothing"}},
	{node.ErrSessionFull, failure{wire.SessionFull,
		"SESSIONFULL too many answers are not acknowledged; not applied, try again later"}},
	{node.ErrBehind, failure{wire.Behind,
		"BEHIND this node has not applied so much in time; not applied, ask another node"}},
	{node.ErrNoLeader, failure{wire.NoLeader,
		"CLUSTERDOWN no leader in time; not applied, try again"}},
	{node.ErrOverloaded, failure{wire.Overloaded,
		"OVERLOADED too many commands in flight; not applied, try again later"}},
	{node.ErrTooLarge, failure{wire.TooLarge,
		"TOOLARGE the command exceeds limits.command; not applied"}},
	{node.ErrDiskFull, failure{wire.DiskFull,
		"DISKFULL no room for more commands; not applied, reads go on"}},
	{node.ErrClosed, failure{wire.Closed,
		"CLOSED this node is shutting down; not applied, ask another node"}},
	{node.ErrNotAdded, notMember()},
	{node.ErrRemoved, notMember()},
	{node.ErrRefused, notMember()},
	{node.ErrGroupFailed, failure{wire.Failed,
		"FAILED the service stopped on this node, see /status; not applied, ask another node"}},
	{node.ErrQueryPanic, failure{wire.Refused,
		"ERR the service panicked on this read, see the log of the node; not applied"}},
	{node.ErrGroupRemoved, failure{wire.NoGroup,
		"NOGROUP the group was removed; not applied, and it does not come back"}},
}

func notMember() failure {
	return failure{wire.Closed,
		"CLOSED this node is no member of the cluster, see /readyz; not applied, ask another node"}
}

// failureOf translates an error of the node. address gives the client address of a node.
func failureOf(err error, kind commands.Kind, address func(id uint64) string) failure {
	isUnknown := errors.Is(err, node.ErrUnknown) // stays so, whatever else the error tells
	for _, f := range failures {
		if !isUnknown && errors.Is(err, f.err) {
			return f.failure
		}
	}
	if e, ok := errors.AsType[*node.NotLeaderError](err); ok && !isUnknown {
		ask := "try again"
		if a := address(e.Leader); a != "" {
			ask = "ask " + a
		}
		return failure{wire.NotLeader, "NOTLEADER this node does not lead; not applied, " + ask}
	}
	if kind == commands.Read {
		return failure{wire.Unknown, fmt.Sprintf("UNKNOWN no answer in time: %v", err)}
	}
	return failure{wire.Unknown,
		fmt.Sprintf("UNKNOWN outcome unknown, it may have been applied or may yet be: %v", err)}
}
