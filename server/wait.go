package server

import (
	"errors"
	"time"

	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/statemachine"
)

// Waits declares a command that may wait for a change of the state, as BLPOP does; see [NothingYet].
//
// It implies [CommandSpec.Later]. Do not add it to a command that an earlier release of the service had: during the upgrade the
// replicas would answer differently. Declare a new command, with [CommandSpec.Extends] if it should keep the name.
func (s CommandSpec) Waits() CommandSpec {
	s.spec.Waits = true
	return s.Later()
}

// NothingYet returns the error with which Apply or Query says that a command has to wait. The command must be declared with
// [CommandSpec.Waits], and must not have changed anything:
//
//	if _, isHeld := s.holders[name]; isHeld {
//		return nil, server.NothingYet(timeout, false, name)
//	}
//
// The node that has the client runs the command again when the [statemachine.Versioner] of the state reports another version for one of
// the keys. Without keys, or without a Versioner, it does so after any other write. When the timeout has passed since the command
// arrived, the client gets final as the answer, which may be an error. A timeout of 0 never passes, and a negative one has passed.
//
// Only clients of the Redis protocol wait, and not inside a transaction. All others get final at once.
func NothingYet(timeout time.Duration, final any, keys ...string) error {
	return &nothingYet{timeout, final, keys}
}

type nothingYet struct {
	timeout time.Duration
	final   any
	keys    []string
}

func (*nothingYet) Error() string { return "server: the command has nothing yet" }

// appendFailure appends the reply for an error of Apply or Query. It runs before the state changes again, so it finds the versions that
// the command has seen.
func (c respCodec[R]) appendFailure(dst []byte, command Command, err error) []byte {
	yet, ok := errors.AsType[*nothingYet](err)
	if !ok {
		return commands.AppendError(dst, err)
	}
	version := versionOf(command.words.Setting)
	if spec := c.table[command.Name()]; c.waitsOn == nil || spec == nil || !spec.Waits || yet.timeout < 0 {
		return appendReply(dst, version, yet.final)
	}
	wait := commands.Wait{Timeout: yet.timeout, Final: appendReply(nil, version, yet.final)}
	if state, ok := c.waitsOn.(statemachine.Versioner); ok {
		for _, key := range yet.keys {
			wait.Keys = append(wait.Keys, commands.Version{Key: key, Number: state.Version(key)})
		}
	}
	return wait.Append(dst)
}
