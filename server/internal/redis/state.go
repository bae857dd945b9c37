package redis

import (
	"fmt"

	"github.com/connectraft/connect/server/internal/commands"
)

// connectionBytesMax is the largest state of a connection: it goes with each of its commands.
const connectionBytesMax = 1 << 10

// change carries out a command that was declared with Connection.
func (c *respConn) change(spec *commands.Spec, words [][]byte) {
	if !spec.Accepts(len(words)) {
		c.refuse(spec.WrongArity())
		return
	}
	call := commands.Words{Name: spec.Name, Args: words[1:], Setting: c.setting()}
	next, reply, err := spec.ChangeConnection(c.client.state, call, c.client.version)
	if err == nil && len(next) > connectionBytesMax {
		err = fmt.Errorf("the state of a connection has at most %d bytes", connectionBytesMax)
	}
	if err != nil {
		c.refuse(commands.ErrorText(err))
		return
	}
	c.client.state = next
	c.reply(reply)
}
