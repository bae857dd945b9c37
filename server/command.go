package server

import (
	"iter"
	"strings"
	"unsafe"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/server/internal/commands"
)

// Command is a request to a RESP service: the name of a declared command and its arguments. The server has already checked
// the number of arguments against the declared arity. A Command is valid only during the call that receives it; use
// [Command.Arg] to copy an argument.
type Command struct{ words commands.Request }

var _ typed.Named = Command{}

// copiedArgMax is the length above which NewCommand shares the memory of an argument.
const copiedArgMax = 4 << 10

// NewCommand creates a Command, for testing a state machine.
func NewCommand(name string, args ...string) Command {
	c := Command{commands.Request{Name: strings.ToLower(name), Args: make([][]byte, len(args))}}
	for i, arg := range args {
		if len(arg) > copiedArgMax {
			c.words.Args[i] = unsafe.Slice(unsafe.StringData(arg), len(arg)) // see Bytes: it must not be changed
		} else {
			c.words.Args[i] = []byte(arg)
		}
	}
	return c
}

// Name returns the name as it was declared, in lower case.
func (c Command) Name() string { return c.words.Name }

// Len returns the number of arguments, excluding the command name.
func (c Command) Len() int { return len(c.words.Args) }

// Arg returns a copy of argument i, 0 being the first after the name. It panics if i is out of range.
func (c Command) Arg(i int) string { return string(c.words.Args[i]) }

// Bytes returns argument i without a copy: it is valid until Apply or Query returns, and must not be
// changed.
func (c Command) Bytes(i int) []byte { return c.words.Args[i] }

// Database returns the number of the database that the client has chosen with SELECT, if the service has several; see
// [Service.WithDatabases] and [RESPDatabases].
func (c Command) Database() int { return int(c.words.Setting.Database) }

// Args yields a copy of each argument.
func (c Command) Args() iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, arg := range c.words.Args {
			if !yield(string(arg)) {
				return
			}
		}
	}
}
