package replica_test

import (
	"testing"

	"github.com/connectraft/connect/internal/raft/replica"
)

// wantLeader checks the leader and the term that replicas 2 and 3 report.
func (c *cluster) wantLeader(term uint64, leaders ...uint64) {
	c.t.Helper()
	two, three := c.cores[2].Status(), c.cores[3].Status()
	for _, leader := range leaders {
		if two.Leader == leader && three.Leader == leader && two.Term == term && three.Term == term {
			return
		}
	}
	c.t.Fatalf("replicas 2 and 3 have leaders %d and %d in terms %d and %d, want one of %v in term %d",
		two.Leader, three.Leader, two.Term, three.Term, leaders, term)
}

func TestEarlyElectionNeedsNoTick(t *testing.T) {
	for name, steps := range map[string][][]uint64{"together": {{2, 3}}, "2 first": {{2}, {3}}, "3 first": {{3}, {2}}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.elect(1)
			c.cores[1].Read([]replica.Read{&read{}}) // a linearizable read does not request a lease
			c.settle()
			c.cut[1] = true
			for _, ids := range steps {
				for _, id := range ids {
					c.cores[id].Suspect(1, true)
				}
				c.settle()
			}
			c.wantLeader(3, 2, 3)
		})
	}
}

func TestEarlyElectionChoosesTheLongerLog(t *testing.T) {
	for ahead, behind := range map[uint64]uint64{2: 3, 3: 2} {
		c := newCluster(t)
		c.elect(1)
		c.cut[behind] = true
		c.propose("only on one follower")
		c.settle()
		c.cut[1], c.cut[behind] = true, false
		c.cores[2].Suspect(1, true)
		c.cores[3].Suspect(1, true)
		c.settle()
		c.wantLeader(3, ahead)
	}
}

func TestSingleFalseSuspicionDoesNotDeposeLeader(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	for range 30 {
		c.cores[2].Suspect(1, true)
		c.settle()
		c.tick()
		c.settle()
	}
	c.wantLeader(2, 1)
}

func TestSuspicionDoesNotShortenLease(t *testing.T) {
	c := leading(t)
	c.cut[1] = true
	c.cores[2].Suspect(1, true)
	c.cores[3].Suspect(1, true)
	for range 9 { // one less than the election timeout
		c.cores[2].Tick()
		c.cores[3].Tick()
		c.settle()
		c.wantLeader(2, 0)
	}
}

// A replica cannot campaign while its disk is stalled or it writes a blocking snapshot.
func TestEarlyElectionWithAReplicaThatCannotCampaign(t *testing.T) {
	for _, isAhead := range []bool{false, true} {
		c := newCluster(t)
		c.elect(1)
		c.cut[2] = isAhead
		c.propose("command")
		c.settle()
		c.cut[1], c.cut[2] = true, false
		c.cores[2].Suspect(1, true)
		c.settle() // replica 3 ignores this pre-vote
		c.cores[3].Suspect(1, false)
		c.cores[2].Tick()
		c.cores[3].TickStalled()
		c.settle()
		if !isAhead {
			c.wantLeader(3, 2)
			continue
		}
		c.wantLeader(2, 0) // the term does not advance
		c.cores[3].Tick()  // replica 3 has recovered
		c.settle()
		c.wantLeader(3, 3)
	}
}
