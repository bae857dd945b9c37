package proctest

import (
	"path/filepath"
	"syscall"
)

// steadyRaft sets an election timeout of 20 s. That is also how long an fsync may stall before the leader transfers leadership.
const steadyRaft = "[raft]\nelection_ticks = 200\nbalance = false\n"

// StartSteady starts a new cluster of three or more nodes whose leader is stable even on an overloaded machine, and waits until
// it is ready. Use it in tests that expect exact responses without a session and never stop the leader. The configuration must
// not contain a [raft] table.
//
// The long election timeout would delay the first election, so the first node starts with the default timeout and wins. It is
// then restarted with the long timeout, and transfers leadership as it shuts down. If its first read request is lost while it
// reconnects, it becomes ready only after the retry, one election timeout later.
func (c *Cluster) StartSteady() {
	c.t.Helper()
	first, steady, quick := c.Nodes[0], c.Config, filepath.Join(c.Dir, "quick.toml")
	c.Config = quick
	c.write()
	c.Start(first)
	c.Config, c.Tables = steady, c.Tables+steadyRaft
	c.write()
	c.StartAll()
	c.Ready()
	if err := first.Signal(syscall.SIGTERM); err != nil {
		c.t.Fatal(err)
	}
	if code := c.Wait(first); code != 0 {
		c.t.Fatalf("node %d exited with code %d", first.ID, code)
	}
	c.Start(first)
	c.Ready()
}
