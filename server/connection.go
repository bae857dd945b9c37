package server

import (
	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server/internal/commands"
)

// Connection declares a command that sets per-connection state, such as a tenant or a user. The command is not replicated.
// The change function receives the current state, initially empty, and returns the new state and the response. If it
// returns an error, the state is unchanged. Later commands on the connection, and their [CommandSpec.Check] functions, read
// the state with [Command.Connection].
//
// The function may be called concurrently. The command is available only to Redis clients. See [Write] for arity.
func Connection(
	name string, arity int, change func(state string, c Command) (next string, response any, err error),
) CommandSpec {
	s := Write(name, arity)
	s.spec.Change = new(commands.ChangeFunc(func(state string, w commands.Words, v resp.Version) (string, []byte, error) {
		next, response, err := change(state, Command{w})
		if err != nil {
			return "", nil, err
		}
		return next, appendReply(nil, v, response), nil
	}))
	return s
}

// Connection returns the state of the client's connection, as set by commands declared with [Connection].
func (c Command) Connection() string {
	_, state := c.words.SplitText()
	return state
}
