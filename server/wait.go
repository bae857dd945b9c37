package server

import (
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/statemachine"
)

// Waits declares that the command may block until the state changes, like BLPOP; see [WouldBlock].
//
// Waits implies [CommandSpec.RequiresUpgrade]. Do not add it to a command that is already deployed, because replicas would
// return different responses during the upgrade. Declare a new command instead, and use [CommandSpec.Extends] to keep the
// name.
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
// The node that received the command retries it when the version of one of the keys changes; see [statemachine.Versioner].
// Without keys or without a Versioner, the node retries after every other write. If the timeout expires, measured from the
// arrival of the command, the client receives timeoutResponse, which may be an error. A timeout of 0 means no limit, and a negative
// timeout expires immediately.
//
// Each retried write costs a log entry, so keep a key's version constant while there is nothing to take. With
// [Service.WithDatabases], include the database in the key. To wait for a deadline, let Wake change the state.
//
// Commands block only for Redis clients outside a transaction. In all other cases the client receives timeoutResponse immediately.
func WouldBlock(timeout time.Duration, timeoutResponse any, keys ...string) error {
	return &wouldBlockError{timeout: timeout, timeoutResponse: timeoutResponse, keys: keys}
}

// RetryWith takes an error from [WouldBlock] and sets the arguments to use when the command is retried. This lets the first
// attempt pass information to later ones. For example, to wait for lines beyond the current end of a log:
//
//	return nil, server.RetryWith(server.WouldBlock(timeout, nil, name), name, strconv.Itoa(len(s.logs[name])))
//
// The new arguments must match the command's arity, and must also block in the current state. If err is not from
// WouldBlock, it is returned unchanged. As with [CommandSpec.Waits], do not add RetryWith to a command that is already
// deployed.
func RetryWith(err error, args ...string) error {
	blocked, ok := errors.AsType[*wouldBlockError](err)
	if !ok {
		return err
	}
	return &wouldBlockError{blocked.timeout, blocked.timeoutResponse, blocked.keys, NewCommand("", args...).words.Args}
}

// TimeoutResponse returns the response that was passed to [WouldBlock]; ok is false for any other error. Use it
// in a command that runs other commands and must not block, such as a script.
func TimeoutResponse(err error) (timeoutResponse any, ok bool) {
	blocked, ok := errors.AsType[*wouldBlockError](err)
	if !ok {
		return nil, false
	}
	return blocked.timeoutResponse, true
}

type wouldBlockError struct {
	timeout         time.Duration
	timeoutResponse any
	keys            []string
	args            [][]byte // if not nil, replaces the arguments on retries
}

func (*wouldBlockError) Error() string { return "server: the command has nothing yet" }

// appendFailure encodes an error from Apply or Query. It runs before the next command, so it records the key versions that this
// command observed.
func (c respCodec[R]) appendFailure(dst []byte, command Command, err error) []byte {
	blocked, ok := errors.AsType[*wouldBlockError](err)
	if !ok {
		return commands.AppendError(dst, err)
	}
	version := versionOf(command.words.Setting)
	spec := c.table[command.Name()]
	if c.waitsOn == nil || spec == nil || !spec.Waits || blocked.timeout < 0 {
		return appendReply(dst, version, blocked.timeoutResponse)
	}
	wait := commands.Wait{Timeout: blocked.timeout, Final: appendReply(nil, version, blocked.timeoutResponse)}
	if blocked.args != nil {
		if !spec.Accepts(spec.NameArgs() + len(blocked.args)) {
			return commands.AppendError(dst, fmt.Errorf("the service would retry '%s' with %d arguments, which its arity does not allow",
				spec.Name, len(blocked.args)))
		}
		command.words.Args = blocked.args
		wait.Retry = command.words.Append(nil)
	}
	if state, ok := c.waitsOn.(statemachine.Versioner); ok {
		for _, key := range blocked.keys {
			if c.databases != nil {
				key = c.databases.qualifiedKey(command, key)
			}
			wait.Keys = append(wait.Keys, commands.Version{Key: key, Number: state.Version(key)})
		}
	}
	return wait.Append(dst)
}
