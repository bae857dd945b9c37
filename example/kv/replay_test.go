package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// TestOfflineReplay reconstructs earlier states from the logs of killed nodes.
func TestOfflineReplay(t *testing.T) {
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
	if output := o.Run("snapshot 2 --admin", admin); !strings.HasPrefix(output, "member 2: group 1 has a snapshot up to index 1") {
		t.Errorf("snapshot printed %q", output)
	}
	if code, output := o.Try("snapshot 9 --admin", admin); code != 1 {
		t.Errorf("snapshot of an unknown member: exit code %d, want 1: %s", code, output)
	}
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	if output := o.Run("wal dump --data=commands", c.Nodes[0].Dir); !strings.Contains(output, " set key3 59\n") {
		t.Errorf("wal dump printed %q", output)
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
		if code, output := o.Try("replay", wrong); code != 1 || !strings.Contains(output, "log") && !strings.Contains(output, "want a read") {
			t.Errorf("replay %s: exit code %d: %s", wrong, code, output)
		}
	}
}
