package redis

import (
	"fmt"

	"github.com/connectraft/connect/server/internal/commands"
)

// stateBytesMax limits per-connection state, which is logged with each command.
const stateBytesMax = 1 << 10

// changeState runs a command that was declared with server.Connection.
func (c *connection) changeState(spec *commands.Spec, argv [][]byte) {
	if !spec.Accepts(len(argv)) {
		c.refuse(spec.WrongArity())
		return
	}
	call := commands.Request{Name: spec.Name, Args: argv[spec.NameArgs():], Setting: c.setting()}
	next, reply, err := spec.ChangeConnection(c.client.state, call, c.client.version)
	if err == nil && len(next) > stateBytesMax {
		err = fmt.Errorf("per-connection state exceeds the limit of %d bytes", stateBytesMax)
	}
	if err != nil {
		c.refuse(commands.ErrorText(err))
		return
	}
	c.client.state = next
	c.reply(reply)
}
