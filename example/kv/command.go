package main

import (
	"slices"
	"strings"

	"github.com/connectraft/connect/server"
)

// command is a Redis command that the store implements.
type command struct {
	name      string
	syntax    string // its arguments, as people read them
	arity     int    // counts as in package server
	isRead    bool
	waits     bool
	older     string                    // the command by whose name clients call this one; "" = none
	takes     func(server.Command) bool // which calls of the older command this one takes; nil = all that fit its arity
	extension *command                  // the command that extends this one; nil = none
	run       func(*request) (any, error)
}

// write declares a command that changes the state by its name and its arguments. Brackets are around those that may
// be left out, and a bar is before a subcommand.
func write(usage string, run func(*request) (any, error)) command {
	name, syntax, _ := strings.Cut(usage, " ")
	name = strings.Replace(name, "|", " ", 1)
	return command{name: name, syntax: syntax, arity: arityOf(name + " " + syntax), run: run}
}

// read declares a command that only reads.
func read(usage string, run func(*request) (any, error)) command {
	c := write(usage, run)
	c.isRead = true
	return c
}

// extends gives the command those calls of an older one that fit its arity, and for which takes, unless it is nil, returns true.
func (c command) extends(older string, takes func(server.Command) bool) command {
	c.older, c.takes = older, takes
	return c
}

func (c *command) accepts(words int) bool {
	return words == c.arity || c.arity < 0 && words >= -c.arity
}

func arityOf(usage string) int {
	words, depth := 0, 0
	for word := range strings.FieldsSeq(usage) {
		if depth == 0 && word[0] != '[' {
			words++
		}
		depth += strings.Count(word, "[") - strings.Count(word, "]")
	}
	if strings.Contains(usage, "[") || strings.Contains(usage, "...") {
		return -words
	}
	return words
}

// commandTable has commands by their names.
type commandTable map[string]*command

// commands never changes. Commands that look into it, such as scripts, do so through their store: Go allows no cycle of initializers.
var commands = func() commandTable {
	table := commandTable{}
	for _, c := range slices.Concat(stringCommands, counterCommands, expiryCommands, keyCommands, acrossCommands, hashCommands,
		bitCommands, hyperLogLogCommands, sortCommands, memoryCommands, scriptCommands, functionCommands,
		streamCommands, streamGroupCommands,
		listCommands, listEndCommands, setCommands, setAlgebraCommands, sortedSetCommands,
		sortedRangeCommands, sortedPopCommands, sortedAlgebraCommands, waitingCommands, publishCommands) {
		table[c.name] = &c
	}
	for _, c := range table {
		if c.older != "" {
			table[c.older].extension = c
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

// firstRelease has the writes of the first release. Any other is refused until all members are upgraded.
var firstRelease = []string{"set", "del", "incr"}

// freeing has the writes that are accepted while memory is short. They remove data, let it expire, or only read.
var freeing = strings.Fields(`del unlink getdel flushdb flushall expire pexpire expireat pexpireat getex time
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
	if slices.Contains(freeing, strings.Replace(c.name, " ", "|", 1)) {
		spec = spec.Frees()
	}
	if estimate := allocationOf(c.name); estimate != nil {
		spec = spec.Allocates(estimate)
	}
	if c.takes != nil {
		spec = spec.When(c.takes)
	}
	if c.older != "" {
		spec = spec.Extends(c.older)
	}
	switch {
	case c.waits:
		return spec.Waits()
	case c.isRead || slices.Contains(firstRelease, c.name):
		return spec
	}
	return spec.RequiresUpgrade()
}

// keys returns which arguments are keys, as package server wants it. Like Redis, it names none for commands that begin
// with a key count.
func (c *command) keys() (first, last, step int) {
	begins := func(with string) bool { return strings.HasPrefix(c.syntax, with) }
	switch {
	case begins("key... timeout"):
		return 1, -2, 1
	case begins("key..."), begins("key [key...]"), begins("destination key..."):
		return 1, -1, 1
	case begins("key value [key value...]"):
		return 1, -1, 2
	case begins("source destination"), begins("key1 key2"):
		return 1, 2, 1
	case begins("AND|OR|XOR|NOT destination key..."):
		return 2, -1, 1
	case begins("key"), begins("destination"):
		return 1, 1, 1
	}
	return 0, 0, 0
}
