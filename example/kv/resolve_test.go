package main

import (
	"strings"
	"testing"
)

func TestResolve(t *testing.T) {
	for line, want := range map[string]string{
		"SET k v":              "set",
		"set k v NX":           setWithOptions,
		"set k":                errArgCount.Error(),
		"XINFO":                errArgCount.Error(),
		"xinf":                 errNoSuchCommand.Error(),
		"set.options k v NX":   errNoSuchCommand.Error(),
		"nothing of this name": errNoSuchCommand.Error(),
	} {
		_, call, err := commands.resolve(strings.Fields(line))
		if call.Name() != want && (err == nil || err.Error() != want) {
			t.Errorf("resolve(%s) = %q, %v; want %s", line, call.Name(), err, want)
		}
	}
}
