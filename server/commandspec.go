package server

import (
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/typed"
)

type commandKind uint8

const (
	kindWrite commandKind = iota
	kindRead
)

// CommandSpec declares a command of a service; [Write] and [Read] make one. It has pointers to functions, so that specs can
// be compared.
type CommandSpec struct {
	name  string
	arity int
	kind  commandKind
	keys  keyPositions
	doc   commandDoc
	check *func(Command) error // nil = there is none

	change *changeConnection // see Connection; nil = it is none

	declaration *typed.Declaration // of a typed command; nil = it gets its words
	most        int                // words besides the name of a typed command

	isQuick *atomic.Bool // the last read of this kind was, with those that were sent at once

	isLater   bool
	extends   string       // the name by which clients call it; "" = its own
	extension *CommandSpec // what clients call by this name with as many words as that takes
}

// keyPositions says which words of a command are keys, as Redis counts them.
type keyPositions struct{ first, last, step int }

// commandDoc is what COMMAND DOCS tells of a command.
type commandDoc struct{ syntax, summary string }

// Write declares a command that changes the state: it goes through the log and reaches Apply.
//
// Arity counts as in Redis: the number of words of the command, its name included. A negative
// arity is a minimum: -2 takes the name and one argument or more.
func Write(name string, arity int) CommandSpec {
	return CommandSpec{name: strings.ToLower(name), arity: arity, kind: kindWrite}
}

// Read declares a command that only reads: it reaches Query, on the node that was asked, once that
// node's state reflects everything acknowledged before. Arity counts as for [Write].
func Read(name string, arity int) CommandSpec {
	return CommandSpec{name: strings.ToLower(name), arity: arity, kind: kindRead}
}

// Keys says which words of the command are keys: every step-th one from first to last. The name of the command is word
// 0, and a negative last counts from the end, -1 being the last word. Clients ask for it with COMMAND.
func (s CommandSpec) Keys(first, last, step int) CommandSpec {
	s.keys = keyPositions{first, last, step}
	return s
}

// Doc documents the command for people who ask with redis-cli: its arguments, such as "key value [NX]", and what it
// does.
func (s CommandSpec) Doc(arguments, summary string) CommandSpec {
	s.doc = commandDoc{arguments, summary}
	return s
}

// Check has the node that a client has reached look at the arguments of the command. What check refuses does not enter
// the log. It may be called by many goroutines at a time.
func (s CommandSpec) Check(check func(Command) error) CommandSpec {
	s.check = &check
	return s
}

// Later marks a command that the first release of the service did not have. Some versions of Connect do not tell which
// commands their programs know. During an upgrade from one of them the command is refused until every node runs the new
// program, which it would stop otherwise.
func (s CommandSpec) Later() CommandSpec {
	s.isLater = true
	return s
}

// Extends has clients reach the command by the name of an older one, whenever it takes as many words as they send. So a
// command can do more than before, and the calls of the older one in the log still do what they did.
func (s CommandSpec) Extends(older string) CommandSpec {
	s.extends = strings.ToLower(older)
	return s.Later()
}

// called returns what a client calls with so many words.
func (s *CommandSpec) called(words int) *CommandSpec {
	if s.extension != nil && s.extension.accepts(words) {
		return s.extension
	}
	return s
}

// accepts reports whether the arity takes a command of so many words.
func (s *CommandSpec) accepts(words int) bool {
	if s.declaration != nil && words-1 > s.most {
		return false
	}
	if s.arity < 0 {
		return words >= -s.arity
	}
	return words == s.arity
}

func (s *CommandSpec) validate() error {
	if s.name == "" || len(s.name) > wire.NameBytes || strings.ContainsAny(s.name, " \t\r\n") {
		return fmt.Errorf("server: command name %q: want 1 to %d bytes without spaces",
			s.name, wire.NameBytes)
	}
	if s.arity == 0 {
		return fmt.Errorf("server: command %s: arity 0: want at least 1, the name counts", s.name)
	}
	if k := s.keys; k != (keyPositions{}) && (k.first < 1 || k.step < 1 || k.last >= 0 && k.last < k.first) {
		return fmt.Errorf("server: command %s: keys %d to %d by %d: want a first one of 1 or more, and a step",
			s.name, k.first, k.last, k.step)
	}
	return nil
}

func appendCommand(dst []byte, c Command) []byte {
	return wire.AppendCommandWith(dst, c.setting, c.name, c.args)
}
