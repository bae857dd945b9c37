package main

import (
	"errors"
	"strings"

	"github.com/connectraft/connect/server"
)

var (
	errNoSuchCommand = errors.New("unknown command")
	errArgCount      = errors.New("wrong number of arguments")
)

// resolve looks up the command for argv by the same rules that the server applies to client requests. argv must not be empty.
func (t commandTable) resolve(argv []string) (*command, server.Command, error) {
	name, args := keyword(argv[0]), argv[1:]
	if strings.Contains(name, " ") {
		return nil, server.Command{}, errNoSuchCommand
	}
	c := t[name]
	if c == nil && len(args) == 0 && t.hasSubcommands(name) {
		return nil, server.Command{}, errArgCount
	}
	if c == nil && len(args) > 0 {
		c, args = t[name+" "+keyword(args[0])], args[1:]
	}
	if c == nil || c.base != "" {
		return nil, server.Command{}, errNoSuchCommand
	}
	if e := c.extension; e != nil && e.accepts(len(argv)) && (e.handles == nil || e.handles(server.NewCommand(e.name, args...))) {
		c = e
	}
	if !c.accepts(len(argv)) {
		return nil, server.Command{}, errArgCount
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
