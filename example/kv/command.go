package main

import (
	"slices"
	"strings"

	"github.com/connectraft/connect/server"
)

// command is a Redis command that the store implements.
type command struct {
	name       string
	syntax     string // argument synopsis, as in the Redis documentation
	arity      int    // argument count including the name; negative means a minimum
	isRead     bool
	isBlocking bool
	base       string                    // the command that this one extends and whose name clients use, if any
	handles    func(server.Command) bool // selects the calls of base to handle; nil selects all that match the arity
	extension  *command                  // the command that extends this one, if any
	run        func(*request) (any, error)
}

// write declares a command that modifies the state. In usage, brackets mark optional arguments and "name|sub" denotes a subcommand.
func write(usage string, run func(*request) (any, error)) command {
	name, syntax, _ := strings.Cut(usage, " ")
	name = strings.Replace(name, "|", " ", 1)
	return command{name: name, syntax: syntax, arity: arityOf(name + " " + syntax), run: run}
}

func read(usage string, run func(*request) (any, error)) command {
	c := write(usage, run)
	c.isRead = true
	return c
}

// extends makes c handle the calls of base that match c's arity and satisfy handles, if set.
func (c command) extends(base string, handles func(server.Command) bool) command {
	c.base, c.handles = base, handles
	return c
}

func (c *command) accepts(argc int) bool {
	return argc == c.arity || c.arity < 0 && argc >= -c.arity
}

func arityOf(usage string) int {
	argc, depth := 0, 0
	for arg := range strings.FieldsSeq(usage) {
		if depth == 0 && arg[0] != '[' {
			argc++
		}
		depth += strings.Count(arg, "[") - strings.Count(arg, "]")
	}
	if strings.Contains(usage, "[") || strings.Contains(usage, "...") {
		return -argc
	}
	return argc
}

type commandTable map[string]*command

// commands is immutable. Command handlers access it through the store, to avoid an initialization cycle.
var commands = func() commandTable {
	table := commandTable{}
	for _, c := range slices.Concat(stringCommands, counterCommands, expiryCommands, keyCommands, crossDatabaseCommands, hashCommands,
		bitCommands, hyperLogLogCommands, sortCommands, memoryCommands, scriptCommands, functionCommands,
		streamCommands, streamGroupCommands,
		listCommands, listEndCommands, setCommands, setAlgebraCommands, sortedSetCommands,
		sortedRangeCommands, sortedPopCommands, sortedAlgebraCommands, blockingCommands, publishCommands) {
		table[c.name] = &c
	}
	for _, c := range table {
		if c.base != "" {
			table[c.base].extension = c
		}
	}
	return table
}()

// specs declares all commands to the server.
func specs() []server.CommandSpec {
	list := make([]server.CommandSpec, 0, len(commands))
	for _, c := range commands {
		list = append(list, c.spec())
	}
	return append(list, budgetSpec())
}

// firstReleaseWrites lists the writes that the first release supports. All others are rejected until every member is upgraded.
var firstReleaseWrites = []string{"set", "del", "incr"}

// freeingWrites lists the writes that are accepted at the memory limit, because they delete or expire data, or store nothing.
var freeingWrites = strings.Fields(`del unlink getdel flushdb flushall expire pexpire expireat pexpireat getex time
	hdel lpop rpop lmpop blpop brpop blmpop lrem ltrim srem spop
	zrem zpopmin zpopmax zmpop bzpopmin bzpopmax bzmpop zremrangebyrank zremrangebyscore zremrangebylex
	xdel xtrim xack publish spublish xgroup|destroy xgroup|delconsumer script|flush function|delete function|flush`)

func (c *command) spec() server.CommandSpec {
	declare := server.Write
	if c.isRead {
		declare = server.Read
	}
	spec := declare(c.name, c.arity).Doc(c.syntax, "")
	if first, last, step := c.keys(); first > 0 {
		shift := strings.Count(c.name, " ")
		if last > 0 {
			last += shift
		}
		spec = spec.Keys(first+shift, last, step)
	}
	if keys := c.movableKeys(); keys != nil {
		spec = spec.KeysBy(keys)
	}
	if slices.Contains(freeingWrites, strings.Replace(c.name, " ", "|", 1)) {
		spec = spec.Frees()
	}
	if estimate := allocationEstimator(c.name); estimate != nil {
		spec = spec.Allocates(estimate)
	}
	if c.handles != nil {
		spec = spec.When(c.handles)
	}
	if c.base != "" {
		spec = spec.Extends(c.base)
	}
	switch {
	case c.isBlocking:
		return spec.Waits()
	case c.isRead || slices.Contains(firstReleaseWrites, c.name):
		return spec
	}
	return spec.RequiresUpgrade()
}

// keys returns the key positions for server.CommandSpec.Keys. As in Redis, commands that start with a key count report none.
func (c *command) keys() (first, last, step int) {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(c.syntax, prefix) }
	switch {
	case hasPrefix("key... timeout"):
		return 1, -2, 1
	case hasPrefix("key..."), hasPrefix("key [key...]"), hasPrefix("destination key..."):
		return 1, -1, 1
	case hasPrefix("key value [key value...]"):
		return 1, -1, 2
	case hasPrefix("source destination"), hasPrefix("key1 key2"):
		return 1, 2, 1
	case hasPrefix("AND|OR|XOR|NOT destination key..."):
		return 2, -1, 1
	case hasPrefix("key"), hasPrefix("destination"):
		return 1, 1, 1
	}
	return 0, 0, 0
}
