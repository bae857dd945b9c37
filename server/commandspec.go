package server

import (
	"strings"

	"github.com/connectraft/connect/server/internal/commands"
)

// CommandSpec declares a command of a service; [Write] and [Read] make one. Specs can be compared.
type CommandSpec struct{ spec commands.Spec }

// Write declares a command that changes the state: it goes through the log and reaches Apply.
//
// Arity counts as in Redis: the number of words of the command, its name included. A negative
// arity is a minimum: -2 takes the name and one argument or more.
//
// A name of two words, such as "script load", declares a subcommand. Both words count for the arity, and the arguments
// are the words after them.
func Write(name string, arity int) CommandSpec {
	return CommandSpec{commands.Spec{Name: strings.ToLower(name), Arity: arity, Kind: commands.Write}}
}

// Read declares a command that only reads: it reaches Query, on the node that was asked, once that
// node's state reflects everything acknowledged before. Arity counts as for [Write].
func Read(name string, arity int) CommandSpec {
	return CommandSpec{commands.Spec{Name: strings.ToLower(name), Arity: arity, Kind: commands.Read}}
}

// Keys says which words of the command are keys: every step-th one from first to last. The name of the command is word
// 0, and a negative last counts from the end, -1 being the last word. Clients ask for it with COMMAND.
func (s CommandSpec) Keys(first, last, step int) CommandSpec {
	s.spec.Keys = commands.KeyPositions{First: first, Last: last, Step: step}
	return s
}

// KeysBy is [CommandSpec.Keys] for a command whose keys have no fixed positions, such as one with a count of keys. keys gets a call that
// fits the arity, and sees only the arguments. It may be called concurrently.
func (s CommandSpec) KeysBy(keys func(Command) []string) CommandSpec {
	s.spec.KeysBy = new(commands.KeysFunc(func(w commands.Words) []string { return keys(Command{w}) }))
	return s
}

// Doc documents the command for the help of redis-cli: its arguments, such as "key value [NX]", and what it
// does.
func (s CommandSpec) Doc(arguments, summary string) CommandSpec {
	s.spec.Doc = commands.Doc{Syntax: arguments, Summary: summary}
	return s
}

// Check adds a check of the arguments, which runs on the client's node. A command that fails it does
// not enter the log. check may be called concurrently.
func (s CommandSpec) Check(check func(Command) error) CommandSpec {
	s.spec.Check = new(commands.CheckFunc(func(w commands.Words) error { return check(Command{w}) }))
	return s
}

// Frees declares that a write does not grow the state, as is usual for one that deletes data. A cluster that is near its memory
// limit rejects all other writes.
func (s CommandSpec) Frees() CommandSpec {
	s.spec.Frees = true
	return s
}

// Allocates declares that a write may grow the state by far more than its own size. estimate returns an upper bound in bytes, or
// math.MaxInt64 if it knows none. A leader with a memory limit delays such a write while those in flight may fill its memory.
// estimate must be fast, and may be called concurrently. It affects no result, so it need not be deterministic. A panic counts as no bound.
func (s CommandSpec) Allocates(estimate func(Command) int64) CommandSpec {
	s.spec.Allocates = new(func(w commands.Words) int64 { return estimate(Command{w}) })
	return s
}

// RequiresUpgrade marks a command that was added after the first release of the service. It matters during a rolling
// upgrade from a version of Connect that does not announce its commands to peers: the command is rejected until every
// node runs the new binary, because it would stop the service on an old one.
func (s CommandSpec) RequiresUpgrade() CommandSpec {
	s.spec.IsLater = true
	return s
}

// Extends lets clients call the command by the name of an older one, whenever its arity fits the words that they send.
// So a command can gain arguments, while calls of the older command in the log keep their meaning.
func (s CommandSpec) Extends(older string) CommandSpec {
	s.spec.Extends = strings.ToLower(older)
	return s.RequiresUpgrade()
}

// When narrows [CommandSpec.Extends] to the calls for which takes returns true. The two commands may then be of different kinds, so
// one name can be a read or a write by its options:
//
//	server.Read("sort", -2), server.Write("sort.store", -4).Extends("sort").When(hasStore)
//
// takes runs on the client's node, and sees only the arguments. It may be called concurrently.
func (s CommandSpec) When(takes func(Command) bool) CommandSpec {
	s.spec.When = new(commands.WhenFunc(func(w commands.Words) bool { return takes(Command{w}) }))
	return s
}

// AroundTransaction declares a write that the node puts before the commands of a Redis transaction with the argument "begin", and after
// them with "end". So a state machine can bound the work of a transaction as a whole. Clients cannot call it, and do not get its responses.
// A second argument is the memory limit of that node in bytes, or 0.
//
// The node adds it if needs returns true for the names of the transaction's commands, and all members have announced that they know it.
// Other transactions, such as those of earlier releases in the log, are applied without it. needs may be called concurrently.
func AroundTransaction(name string, needs func(names []string) bool) CommandSpec {
	s := Write(name, -2).RequiresUpgrade().Frees() // the other commands decide whether the transaction may grow the state
	s.spec.Encloses = new(commands.EnclosesFunc(needs))
	return s
}

// newTable checks the declarations of a service of words.
func newTable(declared []CommandSpec) (commands.Table, error) {
	specs := make([]*commands.Spec, len(declared))
	for i, d := range declared {
		specs[i] = &d.spec // of a copy: the caller may declare another service with the same slice
	}
	return commands.NewTable(specs)
}
