package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/example/kv/internal/script"
)

// This test pins which commands scripts can and cannot call. The server rejects a new command until all nodes support it, but it
// cannot see the commands inside a script. The same script would therefore run a new command on new nodes and fail on old ones, or
// fail at first and succeed during a replay. This also applies to reads, whose responses a script can store.
//
// A release that adds a command or an option must hide it from the existing EVAL, EVALSHA and FCALL in host.find; even a different
// error message causes divergence. It can expose it through new log commands, which the server gates on all nodes' support.
func TestScriptCommandSetIsStable(t *testing.T) {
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
		t.Errorf("the commands available to scripts have changed, so nodes of two releases may diverge: got %s, want %s; "+
			"see the comment of this test", got, want)
	}
}
