package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/example/kv/internal/script"
)

// TestCommandsOfScriptsStay pins which commands scripts can call, and which ones they are denied. The server holds back a new command
// until all nodes know it, but it does not see the commands of a script. So the same script would run a new command on new nodes and get
// an error on old ones, or get that error first and run the command at a replay. This also holds for a read, whose answer a script can store.
//
// A release that adds a command or an option has to hide it from today's EVAL, EVALSHA and FCALL in host.find: even another error text
// is a difference. It can offer it through new commands of the log, which the server holds back.
func TestCommandsOfScriptsStay(t *testing.T) {
	h := host{request: request{store: newStore()}, isReadOnly: true}
	var lines []string
	add := func(name, syntax string, arity int) {
		words := strings.Fields(name)
		words = append(words, make([]string, max(arity, -arity)-len(words))...)
		if err := h.Check(words); err != script.ErrUnknown {
			lines = append(lines, fmt.Sprintln(name, syntax, err))
		}
	}
	for _, c := range commands {
		if c.base != "" {
			add(c.base, c.syntax, c.arity)
		} else {
			add(c.name, c.syntax, c.arity)
		}
	}
	for _, c := range scriptOverrides {
		add(c.name, c.syntax, c.arity)
	}
	for _, name := range deniedInScripts {
		add(name, "", 1)
	}
	slices.Sort(lines)
	if got, want := fmt.Sprint(len(lines), " ", script.Digest(strings.Join(lines, ""))), "235 884fec6d423901642cb77069d05cd8dbfdd3702b"; got != want {
		t.Errorf("scripts know other commands than before, so nodes of two releases may come to different states: got %s, want %s; "+
			"see the comment of this test", got, want)
	}
}
