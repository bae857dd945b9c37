package proctest

import "fmt"

// Restore kills every node, replaces its data directory with one restored from backup, and restarts the cluster.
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
