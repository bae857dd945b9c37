package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// TestStateWithoutNodes asks the logs of killed nodes what their state was, now and earlier.
func TestStateWithoutNodes(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	o, program := proctest.NewOperator(t, "../../cmd/connect"), proctest.Self(t)
	c := proctest.New(t, program, 3, "[snapshot]\nentries = 25\n")
	c.StartSteady()
	admin := c.Nodes[0].Admin
	early := ""
	for i := range 60 {
		in(t, c.Nodes[0], 1, "incr hits", fmt.Sprintf("set key%d %d", i%7, i))
		if i == 50 {
			early = strings.TrimSpace(o.Run("snapshot 1 2 3 --json --admin", admin)[len(`{"member":1,"index":`):][:3])
		}
	}
	if said := o.Run("snapshot 2 --admin", admin); !strings.HasPrefix(said, "member 2: group 1 has a snapshot up to index 1") {
		t.Errorf("snapshot says %q", said)
	}
	if code, said := o.Try("snapshot 9 --admin", admin); code != 1 {
		t.Errorf("a snapshot of no member: exit code %d: %s", code, said)
	}
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	if said := o.Run("wal dump --data=commands", c.Nodes[0].Dir); !strings.Contains(said, " set key3 59\n") {
		t.Errorf("wal dump says %q", said)
	}
	for _, n := range c.Nodes {
		if got := o.Run("replay --to", early, program, n.Dir, "get hits"); got != "$2\r\n51\r\n" {
			t.Errorf("node %d had %q hits at index %s, want 51", n.ID, got, early)
		}
	}
	first, second := o.Run("replay --to", early, program, c.Nodes[0].Dir), o.Run("replay --to", early, program, c.Nodes[1].Dir)
	if first != second || !strings.Contains(first, "sha256 ") {
		t.Errorf("the states at index %s differ:\n%s%s", early, first, second)
	}
	for _, wrong := range []string{"--to 99999 " + program + " " + c.Nodes[0].Dir, program + " " + c.Nodes[0].Dir + " incr hits",
		program + " " + t.TempDir()} {
		if code, said := o.Try("replay", wrong); code != 1 || !strings.Contains(said, "log") && !strings.Contains(said, "want a read") {
			t.Errorf("replay %s: exit code %d: %s", wrong, code, said)
		}
	}
}
