package main

import (
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/server"
)

// movableKeys returns a function that extracts a call's keys, or nil if they have fixed positions. Cluster-mode clients reject
// commands whose keys they cannot determine.
func (c *command) movableKeys() func(server.Command) []string {
	if c.name == "sort" || c.base == "sort" {
		return sortKeys
	}
	syntax := strings.Fields(c.syntax)
	if at := slices.Index(syntax, "numkeys"); at >= 0 {
		return func(call server.Command) []string {
			args := slices.Collect(call.Args())
			count, err := strconv.Atoi(args[at])
			if err != nil || count < 0 || count >= len(args)-at {
				return nil
			}
			if syntax[0] == "destination" {
				return slices.Insert(args[at+1:][:count], 0, args[0])
			}
			return args[at+1:][:count]
		}
	}
	if !slices.Contains(syntax, "STREAMS") {
		return nil
	}
	options := slices.IndexFunc(syntax, func(arg string) bool { return arg[0] == '[' }) // skip the group name, which may be "STREAMS"
	return func(call server.Command) []string {
		args := slices.Collect(call.Args())[options:]
		at := slices.IndexFunc(args, func(arg string) bool { return strings.EqualFold(arg, "streams") })
		if at < 0 {
			return nil
		}
		keysAndIDs := args[at+1:]
		return keysAndIDs[:len(keysAndIDs)/2]
	}
}
