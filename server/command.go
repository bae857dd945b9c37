package server

import (
	"iter"
	"strings"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// Command is one request of a client: the name of a declared command and its arguments. Its
// number of arguments is within the declared arity. The arguments are memory that is only valid
// during the call that got the Command; [Command.Arg] copies.
type Command struct {
	name    string
	args    [][]byte
	setting wire.Setting
}

// NewCommand makes a command, for tests of a service's state machine.
func NewCommand(name string, args ...string) Command {
	c := Command{name: strings.ToLower(name), args: make([][]byte, len(args))}
	for i, arg := range args {
		c.args[i] = []byte(arg)
	}
	return c
}

// Name returns the name as it was declared, in lower case.
func (c Command) Name() string { return c.name }

// Len returns the number of arguments, the name not counted.
func (c Command) Len() int { return len(c.args) }

// Arg returns a copy of argument i, 0 being the first after the name. It panics when there are
// not so many.
func (c Command) Arg(i int) string { return string(c.args[i]) }

// Bytes returns argument i without a copy: it is valid until Apply or Query returns, and must not be
// changed.
func (c Command) Bytes(i int) []byte { return c.args[i] }

// Database returns the number of the database that the client has chosen with SELECT, if the service has several; see
// [Service.WithDatabases].
func (c Command) Database() int { return int(c.setting.Database) }

// Args yields a copy of each argument.
func (c Command) Args() iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, arg := range c.args {
			if !yield(string(arg)) {
				return
			}
		}
	}
}
