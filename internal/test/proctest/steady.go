package proctest

// steadyRaft sets an election timeout of 20 s. That is also how long an fsync may stall before the leader transfers leadership.
const steadyRaft = "[raft]\nelection_ticks = 200\nbalance = false\n"

// StartSteady starts a new cluster of three or more nodes whose leader is stable even on an overloaded machine, and waits until
// it is ready. Use it in tests that expect exact responses without a session and never stop the leader. The configuration must
// not contain a [raft] table.
func (c *Cluster) StartSteady() {
	c.t.Helper()
	c.Tables += steadyRaft
	c.write()
	c.StartAll()
	c.Ready()
}
