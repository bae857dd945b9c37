package main

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/server"
)

func TestMovableKeys(t *testing.T) {
	for _, test := range []struct{ syntax, args, keys string }{
		{"numkeys key... [WITHSCORES]", "2 a b WITHSCORES", "a b"},
		{"numkeys key... [WITHSCORES]", "3 a b", ""},
		{"numkeys key... [WITHSCORES]", "-1 a", ""},
		{"destination numkeys key...", "d 2 a b", "d a b"},
		{"script numkeys [key...] [arg...]", "s 1 a x", "a"},
		{"script numkeys [key...] [arg...]", "s 0", ""},
		{"[COUNT count] STREAMS key... id...", "COUNT 1 streams a b 0 0", "a b"},
		{"GROUP group consumer [COUNT count] STREAMS key... id...", "GROUP streams c STREAMS a >", "a"},
	} {
		c := command{syntax: test.syntax}
		if got := strings.Join(c.movableKeys()(server.NewCommand("x", strings.Fields(test.args)...)), " "); got != test.keys {
			t.Errorf("%s with %s: got %q, want %q", test.syntax, test.args, got, test.keys)
		}
	}
}
