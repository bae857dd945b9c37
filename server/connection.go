package server

import (
	"fmt"

	"github.com/connectraft/connect/internal/protocol/resp"
)

// changeConnection is what [Connection] declares.
type changeConnection func(state string, c Command) (next string, answer any, err error)

// connectionBytesMax is the largest state of a connection: it goes with each of its commands.
const connectionBytesMax = 1 << 10

// Connection declares a command that sets what the service keeps for a connection, such as a tenant or a user. The node
// that the client has reached carries it out: change gets the state of the connection, which is empty at first, and
// returns the next one with the answer. It leaves the state as it is if it returns an error. Later commands of the
// connection have the state in [Command.Connection], also in [CommandSpec.Check].
//
// change may be called by many goroutines at a time. The command is for clients of the Redis protocol. Arity counts as
// for [Write].
func Connection(
	name string, arity int, change func(state string, c Command) (next string, answer any, err error),
) CommandSpec {
	s := Write(name, arity)
	s.change = (*changeConnection)(&change)
	return s
}

// Connection returns what commands declared with [Connection] have set for the connection that the command came over.
func (c Command) Connection() string { return c.setting.Text }

// change carries out a command that was declared with Connection.
func (c *respConn) change(spec *CommandSpec, words [][]byte) {
	if !spec.accepts(len(words)) {
		c.refuse(spec.wrongArity())
		return
	}
	next, answer, err := spec.changed(c.client.state, Command{name: spec.name, args: words[1:], setting: c.setting()})
	if err == nil && len(next) > connectionBytesMax {
		err = fmt.Errorf("the state of a connection has at most %d bytes", connectionBytesMax)
	}
	if err != nil {
		c.refuse(errorText(err))
		return
	}
	reply, ok := appendAnswer(nil, c.client.version, answer)
	if !ok {
		reply = resp.AppendError(nil, errorText(noForm(answer)))
	}
	c.client.state = next
	c.reply(reply)
}

// changed calls the service. One client's arguments must not end the process of a node.
func (s *CommandSpec) changed(state string, c Command) (next string, answer any, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("the service panicked on '%s': %v", s.name, v)
		}
	}()
	return (*s.change)(state, c)
}
