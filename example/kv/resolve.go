package main

import (
	"errors"
	"strings"

	"github.com/connectraft/connect/server"
)

var (
	errNoSuchCommand = errors.New("unknown command")
	errWordCount     = errors.New("wrong number of arguments")
)

// resolve looks up the command for argv by the same rules that the server applies to client requests. argv must not be empty.
func (t commandTable) resolve(words []string) (*command, server.Command, error) {
	name, args := keyword(words[0]), words[1:]
	if strings.Contains(name, " ") {
		return nil, server.Command{}, errNoSuchCommand
	}
	c := t[name]
	if c == nil && len(args) == 0 && t.hasSubcommands(name) {
		return nil, server.Command{}, errWordCount
	}
	if c == nil && len(args) > 0 {
		c, args = t[name+" "+keyword(args[0])], args[1:]
	}
	if c == nil || c.older != "" {
		return nil, server.Command{}, errNoSuchCommand
	}
	if e := c.extension; e != nil && e.accepts(len(words)) && (e.takes == nil || e.takes(server.NewCommand(e.name, args...))) {
		c = e
	}
	if !c.accepts(len(words)) {
		return nil, server.Command{}, errWordCount
	}
	return c, server.NewCommand(c.name, args...), nil
}

func (t commandTable) hasSubcommands(name string) bool {
	prefix := name + " "
	for full := range t {
		if strings.HasPrefix(full, prefix) {
			return true
		}
	}
	return false
}
