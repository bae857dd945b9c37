package proctest

import (
	"path/filepath"
	"syscall"
)

// steadyRaft has an election timeout of 20 s, which is also how long a sync may take before a leader hands over.
const steadyRaft = "[raft]\nelection_ticks = 200\nbalance = false\n"

// StartSteady starts a new cluster of three or more nodes that keeps its leader on a starved machine, and waits until it
// serves. It is for tests that expect exact answers without a session, and that never end the leader. The configuration must
// have no table [raft].
//
// With such an election timeout the first election would take as long. So the first node begins with the default one and is
// elected. Then it is restarted with the file of the others, and hands its leadership over when it ends.
// If its first read is lost while it still connects, it is ready only after the retry, an election timeout later.
func (c *Cluster) StartSteady() {
	c.t.Helper()
	first, steady, quick := c.Nodes[0], c.Config, filepath.Join(c.Dir, "quick.toml")
	c.Config = quick
	c.write()
	c.Start(first)
	c.Config, c.extra = steady, c.extra+steadyRaft
	c.write()
	c.StartAll()
	c.Ready()
	if err := first.Signal(syscall.SIGTERM); err != nil {
		c.t.Fatal(err)
	}
	if code := c.Wait(first); code != 0 {
		c.t.Fatalf("node %d ended with exit code %d", first.ID, code)
	}
	c.Start(first)
	c.Ready()
}
