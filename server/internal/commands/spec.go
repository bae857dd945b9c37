// Package commands describes the commands of a service, independent of the protocol that carries them: how they are
// declared, found by name, checked and encoded, and how their answers and errors look in RESP.
//
// A command is either typed, with a [typed.Declaration], or a list of [Words]. Errors that are meant for clients are
// in RESP form: their text begins with a code such as ERR. Nothing here needs a running node.
package commands

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/typed"
)

// Kind tells writes from reads.
type Kind uint8

// The kinds of commands.
const (
	Write Kind = iota // goes through the log
	Read              // is answered from the state of one node
)

// Words is a call of a command that is not typed.
type Words struct {
	Name      string
	Args      [][]byte
	Setting   wire.Setting // of the connection that sent it
	HasCaller bool         // as the command is declared
}

// Append appends the command as the log stores it.
func (w Words) Append(dst []byte) []byte {
	return wire.AppendCommandWith(dst, w.Setting, w.Name, w.Args)
}

// Spec declares one command. It holds functions by pointer, because server.CommandSpec must be comparable. All are optional.
type Spec struct {
	Name   string
	Arity  int // the number of arguments including the name, as in Redis; a negative value is a minimum
	Kind   Kind
	Keys   KeyPositions
	KeysBy *func(Words) []string // extracts keys that have no fixed positions
	Doc    Doc

	Check     *func(Words) error // validates the arguments before the command is proposed
	Allocates *func(Words) int64 // estimates the allocation; the default is the size of the command
	// Change runs instead of the state machine. It returns the new state of the Redis connection, and the reply.
	Change *func(state string, w Words, v resp.Version) (next string, reply []byte, err error)
	// Encloses reports whether to insert this command before and after a transaction with the named commands.
	Encloses *func(names []string) bool

	Declaration *typed.Declaration // nil for a RESP command
	maxArgs     int                // set only for a typed command

	IsQuick *atomic.Bool // set if the last pipelined batch with this read completed quickly

	Frees     bool // accepted even at the memory limit
	Waits     bool // the response may be a Wait
	HasCaller bool // Words.Setting.Text starts with an encoded Caller
	IsAtEnd   bool // proposed by the node when a client disconnects

	IsLater   bool              // added after the first release of the service
	Extends   string            // the name of the base command, if this one is an extension
	Extension *Spec             // the command that extends this one, if any
	When      *func(Words) bool // selects the requests that an extension handles; by default, all that match its arity

	family       *family // nil if the command has no subcommands
	isSubcommand bool
}

// IsInternal reports whether only the node makes the command, so that clients cannot call it.
func (s *Spec) IsInternal() bool { return s.IsAtEnd || s.Encloses != nil }

// KeyPositions says which words of a command are keys, as Redis counts them.
type KeyPositions struct{ First, Last, Step int }

// Doc is what COMMAND DOCS shows of a command.
type Doc struct{ Syntax, Summary string }

// typedSpec describes a typed command, with the arity that it has when it is called with words.
func typedSpec(d *typed.Declaration) *Spec {
	spec := &Spec{Name: d.Name, Declaration: d, Kind: Write, Frees: d.Frees, IsQuick: new(atomic.Bool)}
	if d.IsRead {
		spec.Kind = Read
	}
	least, most := d.Words()
	spec.Arity = 1 + least
	if most != least {
		spec.Arity = -spec.Arity
	}
	spec.maxArgs = most
	return spec
}

// Accepts reports whether the arity allows a call with so many words.
func (s *Spec) Accepts(words int) bool {
	if s.Declaration != nil && words-1 > s.maxArgs {
		return false
	}
	if s.Arity < 0 {
		return words >= -s.Arity
	}
	return words == s.Arity
}

func (s *Spec) validate() error {
	first, second, _ := strings.Cut(s.Name, " ")
	if first == "" || len(s.Name) > wire.NameBytes || strings.ContainsAny(first+second, " \t\r\n") ||
		first != s.Name && (second == "" || !s.isSubcommand) {
		return fmt.Errorf("server: command name %q: want 1 to %d bytes without spaces, except for one space before a RESP subcommand",
			s.Name, wire.NameBytes)
	}
	if max(s.Arity, -s.Arity) < s.NameWords() {
		return fmt.Errorf("server: command %s: arity %d: want at least %d, because arity includes the name", s.Name, s.Arity, s.NameWords())
	}
	if s.Waits && s.Change != nil {
		return fmt.Errorf("server: command %s is declared with Connection and cannot use Waits", s.Name)
	}
	if s.HasCaller && s.Change != nil {
		return fmt.Errorf("server: command %s is declared with Connection and cannot use WithCaller", s.Name)
	}
	if s.IsAtEnd && (s.isSubcommand || s.Extends != "" || s.Waits) {
		return fmt.Errorf("server: command %s is declared with OnDisconnect and cannot be a subcommand or use Extends or Waits", s.Name)
	}
	if k := s.Keys; k != (KeyPositions{}) && (k.First < 1 || k.Step < 1 || k.Last >= 0 && k.Last < k.First) {
		return fmt.Errorf("server: command %s: invalid Keys(%d, %d, %d): first and step must be at least 1, "+
			"and last must be negative or at least first",
			s.Name, k.First, k.Last, k.Step)
	}
	return nil
}

// CheckArguments runs s.Check, which is not nil. The error is in RESP form.
func (s *Spec) CheckArguments(w Words) (err error) {
	defer func() {
		if v := recover(); v != nil { // one client's arguments must not crash the node
			err = fmt.Errorf("ERR the service panicked while checking the arguments of '%s': %v", s.Name, v)
		}
	}()
	if err := (*s.Check)(w); err != nil {
		return errors.New(ErrorText(err))
	}
	return nil
}

// ChangeConnection runs s.Change. A panic becomes an error: one client's arguments must not crash the node.
func (s *Spec) ChangeConnection(state string, w Words, v resp.Version) (next string, reply []byte, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("the service panicked on '%s': %v", s.Name, v)
		}
	}()
	return (*s.Change)(state, w, v)
}
