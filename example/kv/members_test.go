package main

import (
	"bufio"
	"os/exec"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// TestLostDirectoryWithGroups has an operator replace a node that has lost its data directory by one with a new id at the same
// addresses, in a cluster of several groups.
func TestLostDirectoryWithGroups(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	o := proctest.NewOperator(t, "../../cmd/connect")
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	o.Run("group create 2 --admin", c.Nodes[0].Admin)
	lost := c.Nodes[2]
	c.LoseDirectory(lost)
	c.Start(lost)
	lost.AwaitNotReady("waiting until the member's previous replica") // the operator does not wait for that
	c.Kill(lost)
	c.Become(lost, 4)
	c.Start(lost)
	for range 2 { // what is done already is left as it is
		said := o.Run("member replace 3="+lost.Admin, "--admin", c.Nodes[0].Admin)
		for _, want := range []string{"group 1: voters 1 2 4\n", "group 2: voters 1 2 4\n"} {
			if !strings.Contains(said, want) {
				t.Errorf("replace says\n%s\nwant %q", said, want)
			}
		}
	}
	c.AwaitVoters()
}

// TestAddGoesOnInAllGroups cuts an addition off after the first group, and gives the command again while only
// the new node runs, which knows no other group.
func TestAddGoesOnInAllGroups(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	o := proctest.NewOperator(t, "../../cmd/connect")
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	o.Run("group create 2 3 --admin", c.Nodes[0].Admin)
	joins := c.Add(1)[0]
	c.Start(joins)
	o.Run("member add", joins.Admin, "--learner --group 1 --admin", c.Nodes[0].Admin)
	for _, n := range c.Nodes[:3] {
		c.Kill(n)
	}

	add := exec.Command(o.Binary, "member", "add", joins.Admin, "--admin", joins.Admin)
	stderr, err := add.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := add.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(stderr)
	lines.Scan() // it waits for the others
	c.StartAll()
	for said := true; said; said = lines.Scan() {
		t.Log(lines.Text())
	}
	if code := proctest.ExitCode(add.Wait()); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	for _, group := range []string{"1", "2", "3"} {
		if said := o.Run("member list --group", group, "--admin", joins.Admin); strings.Count(said, " voter ") != 4 {
			t.Errorf("the members of group %s are\n%s", group, said)
		}
	}
}
