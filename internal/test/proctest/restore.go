package proctest

import "fmt"

// Restore kills every node, removes their data directories, and starts them on what is restored from a backup.
func (c *Cluster) Restore(o *Operator, backup string) {
	c.t.Helper()
	for _, n := range c.Nodes {
		c.Wipe(n)
	}
	for _, n := range c.Nodes {
		o.Run("restore", backup, "--config", c.Config, "--id", fmt.Sprint(n.ID), "--data", n.Dir)
	}
	c.StartAll()
}
