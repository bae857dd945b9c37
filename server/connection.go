package server

import (
	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server/internal/commands"
)

// Connection declares a command that sets the service's state for a connection, such as a tenant or a user. It runs on
// the client's node: change gets the state, which is empty at first, and returns the next state and
// the response. After an error the state is unchanged. Later commands of the connection find the state in
// [Command.Connection], also in [CommandSpec.Check].
//
// change may be called concurrently. The command is for clients of the Redis protocol. Arity counts as
// for [Write].
func Connection(
	name string, arity int, change func(state string, c Command) (next string, answer any, err error),
) CommandSpec {
	s := Write(name, arity)
	s.spec.Change = new(commands.ChangeFunc(func(state string, w commands.Words, v resp.Version) (string, []byte, error) {
		next, answer, err := change(state, Command{w})
		if err != nil {
			return "", nil, err
		}
		return next, appendReply(nil, v, answer), nil
	}))
	return s
}

// Connection returns the state of the client's connection, as set by commands declared with [Connection].
func (c Command) Connection() string {
	_, state := c.words.SplitText()
	return state
}
