package replica_test

import (
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// termIn2027 is the term that a replica derives from the start of 2027.
const termIn2027 = 365 * 24 * 3600 * 10

// newClusterIn2027 returns a cluster that node 1 leads in term 2.
func newClusterIn2027(t *testing.T) *cluster {
	c := newCluster(t)
	c.elect(1)
	c.wall = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()
	c.tick()
	return c
}

func (c *cluster) restartAll() {
	for id := range c.cores {
		c.restart(id)
	}
}

func (c *cluster) wantTerm(id, want uint64) {
	c.t.Helper()
	if got := c.cores[id].Status().Term; got != want {
		c.t.Fatalf("node %d has term %d, want %d", id, got, want)
	}
}

// campaignWhenAllowed lets the promises of restarted nodes expire without an election, and then elects id.
func (c *cluster) campaignWhenAllowed(id uint64) {
	c.t.Helper()
	for range 10 {
		for _, core := range c.cores {
			core.TickStalled()
		}
	}
	c.elect(id)
}

func TestRolledBackQuorumDoesNotReuseATerm(t *testing.T) {
	c := newClusterIn2027(t)
	first, second := c.copyOf(1), c.copyOf(2)
	c.restartAll()
	c.campaignWhenAllowed(1)
	c.wantTerm(1, termIn2027+1)
	c.cores[1].Propose(proposals(&command{data: "lost"}))
	c.settle()
	c.tick()

	c.wall += int64(time.Minute)
	c.stores[1], c.stores[2], c.cut[3] = first, second, true
	c.restart(1)
	c.restart(2)
	c.campaignWhenAllowed(1)
	c.wantTerm(1, termIn2027+600+1)
	for range 3 {
		c.cores[1].Propose(proposals(&command{data: "new"}))
		c.settle()
	}

	c.cut[3] = false
	for range 3 {
		c.tick()
	}
	if fault := c.cores[3].Status().Fault; !errors.Is(fault, replica.ErrLeaderMissingEntries) {
		t.Errorf("node 3: Fault = %v, want ErrLeaderMissingEntries", fault)
	}
}

// A leader of an earlier term does not show that the replica's own term is the latest one.
func TestMessageOfAStaleLeaderDoesNotPreventTheTermSkip(t *testing.T) {
	for _, kind := range []pb.MessageType{pb.MsgHeartbeat, pb.MsgApp, pb.MsgTimeoutNow} {
		t.Run(kind.String(), func(t *testing.T) {
			c := newClusterIn2027(t)
			c.restartAll()
			stale := &pb.Message{Type: kind.Enum(), From: new(uint64(3)), To: new(uint64(1)), Term: new(uint64(1))}
			must(t, c.cores[1].Step(3, stale))
			c.settle()

			c.campaignWhenAllowed(1)
			c.wantTerm(1, termIn2027+1)
		})
	}
}

func TestFirstElectionSkipsTermsOnlyIfTheGroupIDMayBeReused(t *testing.T) {
	for mayReuse, want := range map[bool]uint64{false: 2, true: termIn2027 + 1} {
		c := newCluster(t)
		c.wall = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()
		c.configure = func(config *replica.Config) { config.MayReuseGroupID = mayReuse }
		for id := range c.cores {
			c.begin(id, 1, 2, 3)
		}
		c.elect(1)
		c.wantTerm(3, want)

		c.wall += int64(time.Hour)
		c.cut[1] = true
		c.campaignWhenAllowed(2)
		c.wantTerm(3, want+1)
	}
}

func TestFailoverAfterARollingRestartKeepsTerms(t *testing.T) {
	c := newClusterIn2027(t)
	for _, id := range []uint64{2, 3} {
		c.restart(id)
		c.tick()
	}
	c.cut[1] = true
	c.campaignWhenAllowed(2)
	c.wantTerm(2, 3)
}

func TestPartitionedReplicaDoesNotSkipTerms(t *testing.T) {
	c := newClusterIn2027(t)
	c.cut[3] = true
	c.restart(3)
	for range 50 {
		c.tick()
	}
	c.cut[3] = false
	c.tick()
	c.wantTerm(1, 2)
	c.wantTerm(3, 2)
}

func TestClockBeforeTheEpochKeepsTerms(t *testing.T) {
	c := newClusterIn2027(t)
	c.wall = time.Date(1700, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()
	c.restartAll()
	c.campaignWhenAllowed(1)
	c.wantTerm(1, 3)
}

func TestTransferToARestartedReplicaKeepsTerms(t *testing.T) {
	c := newClusterIn2027(t)
	c.restart(2)
	must(t, c.cores[2].Step(1, &pb.Message{Type: pb.MsgTimeoutNow.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(2))}))
	c.settle()
	if leader := c.cores[3].Status().Leader; leader != 2 {
		t.Errorf("leader is %d, want 2", leader)
	}
	c.wantTerm(2, 3)
}
