package server

import (
	"strings"

	"github.com/connectraft/connect/server/internal/commands"
)

// CommandSpec declares a command of a RESP service. Create one with [Write] or [Read]. CommandSpec values are comparable.
type CommandSpec struct{ spec commands.Spec }

// Write declares a command that changes the state. The command is replicated through the log and passed to Apply.
//
// As in Redis, arity is the number of arguments including the command name. A negative arity is a minimum: -2 means the
// name and at least one argument.
//
// A two-word name, such as "script load", declares a subcommand. Both words count toward the arity, and neither is part of
// [Command.Args]. Its parent replaces a built-in command of the same name entirely.
func Write(name string, arity int) CommandSpec {
	return CommandSpec{commands.Spec{Name: strings.ToLower(name), Arity: arity, Kind: commands.Write}}
}

// Read declares a read-only command. The node that receives it passes it to Query, as a linearizable read. See [Write] for
// arity.
func Read(name string, arity int) CommandSpec {
	return CommandSpec{commands.Spec{Name: strings.ToLower(name), Arity: arity, Kind: commands.Read}}
}

// Keys declares which arguments are keys, as reported by COMMAND: the positions from first to last, in increments of step.
// Position 0 is the command name. A negative last counts from the end, so -1 is the last argument.
func (s CommandSpec) Keys(first, last, step int) CommandSpec {
	s.spec.Keys = commands.KeyPositions{First: first, Last: last, Step: step}
	return s
}

// KeysBy is like [CommandSpec.Keys], for a command whose keys have no fixed positions, such as EVAL. The keys function
// extracts them from a command whose arity has been checked. It has access only to the arguments, and may be called
// concurrently.
func (s CommandSpec) KeysBy(keys func(Command) []string) CommandSpec {
	s.spec.KeysBy = new(func(w commands.Request) []string { return keys(Command{w}) })
	return s
}

// Doc sets the help that redis-cli shows for the command: the argument syntax, such as "key value [NX]", and a summary.
func (s CommandSpec) Doc(arguments, summary string) CommandSpec {
	s.spec.Doc = commands.Doc{Syntax: arguments, Summary: summary}
	return s
}

// Check sets a function that validates the arguments on the node that receives the command. If the function returns an
// error, the command is not proposed. The function may be called concurrently.
func (s CommandSpec) Check(check func(Command) error) CommandSpec {
	s.spec.Check = new(func(w commands.Request) error { return check(Command{w}) })
	return s
}

// Frees declares that a write, such as a delete, does not grow the state. A cluster that is near its memory limit accepts
// only such writes.
func (s CommandSpec) Frees() CommandSpec {
	s.spec.Frees = true
	return s
}

// Allocates declares that a write may grow the state by much more than the size of the command. The estimate function
// returns an upper bound in bytes, or math.MaxInt64 if there is none; a panic is treated as math.MaxInt64. The leader
// delays such a write while the writes in flight could reach its memory limit.
//
// The function must be fast, and may be called concurrently. It does not affect results, so it need not be deterministic.
func (s CommandSpec) Allocates(estimate func(Command) int64) CommandSpec {
	s.spec.Allocates = new(func(w commands.Request) int64 { return estimate(Command{w}) })
	return s
}

// RequiresUpgrade marks a command that was added after the service was first deployed. The command is rejected until every
// node supports it, because an unknown command would stop the state machine on an old node.
//
// Nodes detect any new command by exchanging their command lists. The mark also distinguishes it from an unmarked
// command of the same name.
func (s CommandSpec) RequiresUpgrade() CommandSpec {
	s.spec.RequiresUpgrade = true
	return s
}

// Extends declares this command as a new form of an existing command. A request that uses the older name is routed to this
// command if it matches this command's arity. This lets a command gain arguments without changing the meaning of existing
// log entries.
func (s CommandSpec) Extends(older string) CommandSpec {
	s.spec.Extends = strings.ToLower(older)
	return s.RequiresUpgrade()
}

// When restricts [CommandSpec.Extends] to the requests for which match returns true. One of the two commands may then be a
// read and the other a write:
//
//	server.Read("sort", -2), server.Write("sort.store", -4).Extends("sort").When(hasStore)
//
// The match function runs on the node that receives the request. It has access only to the arguments, and may be called
// concurrently.
func (s CommandSpec) When(match func(Command) bool) CommandSpec {
	s.spec.When = new(func(w commands.Request) bool { return match(Command{w}) })
	return s
}

// AroundTransaction declares a write that marks the boundaries of a Redis transaction, so that a state machine can limit
// the transaction's total work. The node inserts the write at the start with the argument "begin", and at the end with
// "end". The second argument is the proposing node's memory limit in bytes, or 0. Clients cannot call the command, and do
// not see its responses.
//
// The markers are inserted only if all members support the command and the needs function returns true for the names of the
// transaction's commands. The state machine must therefore also handle transactions without markers, including those in
// older log entries. The function may be called concurrently.
func AroundTransaction(name string, needs func(names []string) bool) CommandSpec {
	s := Write(name, -2).RequiresUpgrade().Frees() // the other commands decide whether the transaction may grow the state
	s.spec.Encloses = new(needs)
	return s
}

func newTable(declared []CommandSpec) (commands.Table, error) {
	specs := make([]*commands.Spec, len(declared))
	for i, d := range declared {
		specs[i] = &d.spec // d is a copy, so the caller can reuse the slice for another service
	}
	return commands.NewTable(specs)
}
