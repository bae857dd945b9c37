package main_test

import (
	"flag"
	"syscall"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/proctest"
)

var released = flag.String("released", "", "the counter as a release of Connect has it, for TestUpgradeAndBack")

// TestUpgradeAndBack replaces the program of a cluster that a release has begun, one node after the other, and goes
// back to it in the same way. There is load all the time, and snapshots of either program go to the other. One client keeps its
// session.
func TestUpgradeAndBack(t *testing.T) {
	if *released == "" {
		t.Skip("needs a build of a release: see .ci/run")
	}
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "[snapshot]\nentries = 200\n")
	for _, n := range c.Nodes {
		n.Program = *released
	}
	c.StartAll()
	c.Ready()
	l := startLoad(8, c.Nodes)
	l.progressed(t, c)
	session := openSession(t, c.Nodes)
	for _, program := range []string{proctest.Self(t), *released} {
		for _, n := range c.Nodes {
			if err := n.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			if code := c.Wait(n); code != 0 {
				t.Errorf("node %d ended with exit code %d", n.ID, code)
			}
			n.Program = program
			l.progressed(t, c)
			l.attempted.Add(1)
			if _, err := session.Do(t.Context(), client.Command("incr")); err != nil {
				t.Errorf("without node %d: %v", n.ID, err)
			}
			l.acknowledged.Add(1)
			c.Start(n)
			c.Ready()
			l.progressed(t, c)
		}
	}
	l.end(t, c.Nodes)
}
