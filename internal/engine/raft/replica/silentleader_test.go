package replica_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/cryptotest"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/test/fulltest"
)

// A replica that cannot campaign still detects a silent leader. Otherwise its reads and commands would wait for that leader forever.
func TestSilentLeaderIsForgottenWithoutAnElection(t *testing.T) {
	for name, test := range map[string]struct {
		empty bool
		tick  func(*replica.Replica)
	}{
		"empty":      {true, (*replica.Replica).Tick},
		"disk hangs": {false, (*replica.Replica).TickStalled},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			if test.empty {
				c.startEmpty(3)
				c.hold = func(m *pb.Message) bool { // node 3 receives heartbeats, but no entries or snapshots
					return m.GetTo() == 3 && (m.GetType() == pb.MsgApp || m.GetType() == pb.MsgSnap)
				}
			}
			c.elect(1)
			for range 40 {
				c.tick()
			}
			if s := c.cores[3].Status(); s.Leader == 0 || s.Leader == 3 || s.Empty != test.empty {
				t.Fatalf("status %+v, want another node to lead", s)
			}
			for range 9 {
				test.tick(c.cores[3])
			}
			c.settle()
			if s := c.cores[3].Status(); s.Leader == 0 {
				t.Errorf("the leader is forgotten within an election timeout: %+v", s)
			}
			for range 2 {
				test.tick(c.cores[3])
			}
			c.settle()
			if s := c.cores[3].Status(); s.Leader != 0 {
				t.Errorf("the leader is not forgotten after an election timeout: %+v", s)
			}
		})
	}
}

// Leaders fall silent at random times. Raft's timers expire after one to two election timeouts of 1 s each. Only a split vote
// takes longer.
func TestSilentLeaderIsReplacedSoon(t *testing.T) {
	fulltest.Only(t)
	cryptotest.SetGlobalRandom(t, 1)
	rng := rand.New(rand.NewPCG(1, 1))
	var took []int64
	for range 100 {
		l := newTimeline(t, rng, 0)
		old := l.leader()
		l.write(old)
		l.pass(old, rng.IntN(1500))
		l.cut[old] = true
		start := l.now
		l.leader()
		took = append(took, l.now-start)
	}
	slices.Sort(took)
	t.Logf("p50 %d ms, p95 %d ms, longest %d ms", took[50], took[95], took[99])
	if took[95] > 2000 {
		t.Errorf("p95 failover time = %d ms, want at most 2000", took[95])
	}
}

// The leader of three nodes dies while the slow state machine of node 2 has yet to apply a membership change. Node 2 cannot
// campaign until then, so it must vote for node 3.
func TestMemberThatCannotCampaignVotes(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1) // Raft randomizes its election timeout
	for trial := range 50 {
		c := newCluster(t)
		c.elect(1)
		c.stuck = 2
		_, err := c.change(1, "l4", 0)
		must(t, err)
		c.tick()
		c.cut[1] = true
		for ticks := 0; !c.leads(3); ticks++ {
			if ticks == 100 {
				t.Fatalf("trial %d: no leader is elected in ten election timeouts: node 2 has %+v, node 3 %+v", trial, c.cores[2].Status(),
					c.cores[3].Status())
			}
			c.cores[2].Tick()
			c.cores[3].Tick()
			c.settle()
		}
	}
}
