package replica_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

type overlapRead struct{ leased bool }

func (*overlapRead) Withdrawn() bool                { return false }
func (r *overlapRead) Freshness() replica.Freshness { return replica.Freshness{Leased: r.leased} }

// openRound submits a read to node 1, and leaves the heartbeats of its ReadIndex round in the network.
func (c *cluster) openRound(leased bool) replica.Read {
	r := &overlapRead{leased}
	c.cores[1].Read([]replica.Read{r})
	c.carry(1, c.cores[1].Ready(0, c.mono))
	return r
}

// distantLeader returns a cluster whose leader, node 1, has measured a round trip that makes its rounds overlap.
func distantLeader(t *testing.T) *cluster {
	c := newCluster(t)
	c.configure = func(config *replica.Config) { config.Lease = 700 * time.Millisecond }
	for id := range c.cores {
		c.begin(id, 1, 2, 3)
	}
	c.elect(1)
	c.openRound(false)
	c.mono += int64(40 * time.Millisecond)
	c.settle()
	return c
}

func TestEarlierRoundConfirmsNoLaterRead(t *testing.T) {
	c := distantLeader(t)
	c.openRound(false)
	sent := len(c.network)
	later := c.openRound(false)
	c.network = c.network[:sent] // drops the heartbeats of the later round
	c.settle()
	if c.reads[later] != 0 {
		t.Error("the read was confirmed by heartbeats that were sent before it")
	}
}

// The heartbeats that request a lease are lost. A later round completes their round too, so it must also make the followers withhold
// their votes.
func TestLaterRoundInheritsLeaseRequest(t *testing.T) {
	c := distantLeader(t)
	c.openRound(true)
	c.network = nil
	c.openRound(false)
	c.settle()
	c.cut[1] = true
	c.cores[2].Suspect(1, true)
	c.cores[3].Suspect(1, true)
	c.settle()
	if read := c.openRound(true); c.reads[read] != 0 && (c.leads(2) || c.leads(3)) {
		t.Error("a deposed leader has served a lease read")
	}
}
