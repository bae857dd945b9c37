package server

import (
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/statemachine"
)

// Waits declares a command that may wait for a change of the state, as BLPOP does; see [WouldBlock].
//
// It implies [CommandSpec.RequiresUpgrade]. Do not add it to a command that an earlier release of the service had: during the upgrade the
// replicas would answer differently. Declare a new command, with [CommandSpec.Extends] if it should keep the name.
func (s CommandSpec) Waits() CommandSpec {
	s.spec.Waits = true
	return s.RequiresUpgrade()
}

// WouldBlock returns the error that Apply or Query returns to block a command, as BLPOP does on an empty list. The
// command must be declared with [CommandSpec.Waits], and must not have changed anything:
//
//	if _, isHeld := s.holders[name]; isHeld {
//		return nil, server.WouldBlock(timeout, false, name)
//	}
//
// The client's node runs the command again when the [statemachine.Versioner] of the state reports another version for
// one of the keys. Without keys, or without a Versioner, it does so after any other write. When the timeout has passed
// since the command arrived, the client gets final as the response, which may be an error. A timeout of 0 means no
// limit, and a negative one expires immediately.
//
// Only clients of the Redis protocol wait, and not inside a transaction. All others get final at once.
func WouldBlock(timeout time.Duration, final any, keys ...string) error {
	return &nothingYet{timeout: timeout, final: final, keys: keys}
}

// RetryWith returns an error of [WouldBlock] that retries the command with different arguments, so that it can remember
// what its first attempt saw. For example, to wait for lines that are appended to a log from now on:
//
//	return nil, server.RetryWith(server.WouldBlock(timeout, nil, name), name, strconv.Itoa(len(s.logs[name])))
//
// The command with these arguments must block too, and they must fit its arity. Any other error is returned as it is.
// Like [CommandSpec.Waits], this is not for a command that an earlier release of the service had.
func RetryWith(err error, args ...string) error {
	yet, ok := errors.AsType[*nothingYet](err)
	if !ok {
		return err
	}
	return &nothingYet{yet.timeout, yet.final, yet.keys, NewCommand("", args...).words.Args}
}

// TimeoutResponse returns the final response that was passed to [WouldBlock]; ok is false for any other error. Use it
// in a command that runs other commands and must not block, such as a script.
func TimeoutResponse(err error) (final any, ok bool) {
	yet, ok := errors.AsType[*nothingYet](err)
	if !ok {
		return nil, false
	}
	return yet.final, true
}

type nothingYet struct {
	timeout time.Duration
	final   any
	keys    []string
	args    [][]byte // of the next attempts; nil = the same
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
	spec := c.table[command.Name()]
	if c.waitsOn == nil || spec == nil || !spec.Waits || yet.timeout < 0 {
		return appendReply(dst, version, yet.final)
	}
	wait := commands.Wait{Timeout: yet.timeout, Final: appendReply(nil, version, yet.final)}
	if yet.args != nil {
		if !spec.Accepts(spec.NameWords() + len(yet.args)) {
			return commands.AppendError(dst, fmt.Errorf("the service would retry '%s' with %d arguments, which its arity does not allow",
				spec.Name, len(yet.args)))
		}
		command.words.Args = yet.args
		wait.Retry = command.words.Append(nil)
	}
	if state, ok := c.waitsOn.(statemachine.Versioner); ok {
		for _, key := range yet.keys {
			if c.numbered != nil {
				key = c.numbered.nameOf(command, key)
			}
			wait.Keys = append(wait.Keys, commands.Version{Key: key, Number: state.Version(key)})
		}
	}
	return wait.Append(dst)
}
