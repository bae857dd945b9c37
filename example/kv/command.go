package main

import (
	"slices"
	"strings"

	"github.com/connectraft/connect/server"
)

// command is a Redis command that the store implements.
type command struct {
	name   string
	syntax string // its arguments, as people read them
	arity  int    // counts as in package server
	isRead bool
	waits  bool
	run    func(*request) (any, error)
}

// write declares a command that changes the state by its name and its arguments. Brackets are around those that may
// be left out.
func write(usage string, run func(*request) (any, error)) command {
	name, syntax, _ := strings.Cut(usage, " ")
	return command{name: name, syntax: syntax, arity: arityOf(usage), run: run}
}

// read declares a command that only reads.
func read(usage string, run func(*request) (any, error)) command {
	c := write(usage, run)
	c.isRead = true
	return c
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

// commands has the commands by their names. It never changes.
var commands = func() map[string]*command {
	table := map[string]*command{}
	for _, c := range slices.Concat(stringCommands, counterCommands, expiryCommands, keyCommands, hashCommands,
		listCommands, listEndCommands, setCommands, setAlgebraCommands, sortedSetCommands,
		sortedRangeCommands, sortedPopCommands, sortedAlgebraCommands, waitingCommands) {
		table[c.name] = &c
	}
	return table
}()

// specs declares all commands to the server.
func specs() []server.CommandSpec {
	list := make([]server.CommandSpec, 0, len(commands))
	for _, c := range commands {
		list = append(list, c.spec())
	}
	return list
}

// firstRelease has the writes of the first release. Any other is refused until all members are upgraded.
var firstRelease = []string{"set", "del", "incr"}

func (c *command) spec() server.CommandSpec {
	declare := server.Write
	if c.isRead {
		declare = server.Read
	}
	spec := declare(c.name, c.arity).Doc(c.syntax, "")
	if first, last, step := c.keys(); first > 0 {
		spec = spec.Keys(first, last, step)
	}
	switch {
	case c.name == setWithOptions:
		return spec.Extends("set")
	case c.waits:
		return spec.Waits()
	case c.isRead || slices.Contains(firstRelease, c.name):
		return spec
	}
	return spec.Later()
}

// keys returns which arguments are keys, as package server wants it. Like Redis, it names none for commands that begin
// with a key count.
func (c *command) keys() (first, last, step int) {
	begins := func(with string) bool { return strings.HasPrefix(c.syntax, with) }
	switch {
	case begins("key... timeout"):
		return 1, -2, 1
	case begins("key..."), begins("destination key..."):
		return 1, -1, 1
	case begins("key value [key value...]"):
		return 1, -1, 2
	case begins("source destination"):
		return 1, 2, 1
	case begins("key"), begins("destination"):
		return 1, 1, 1
	}
	return 0, 0, 0
}
