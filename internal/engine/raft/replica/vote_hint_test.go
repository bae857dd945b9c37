package replica_test

import (
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Node 4 of four is removed. Nodes 1 and 2 have persisted the commit, so an operator may delete node 4. Node 3 misses the
// commit, is elected with node 4's vote, and crashes before replicating its first entry. Node 1 fails permanently. Node 3 has
// the longest log, and must learn from node 2's vote that two votes are now a quorum.
func TestCandidateLearnsOfARemovalFromAVote(t *testing.T) {
	c := newCluster(t)
	for id := uint64(1); id <= 4; id++ {
		c.begin(id, 1, 2, 3, 4)
	}
	c.elect(1)
	removal := c.cores[1].Status().LastIndex + 1
	c.hold = func(m *pb.Message) bool { return m.GetTo() == 3 && m.GetCommit() >= removal }
	if _, err := c.change(1, "r4", 0); err != nil {
		t.Fatal(err)
	}
	c.settle()
	if a, b := c.durable[1], c.durable[2]; a < removal || b < removal || c.cores[3].Status().Commit >= removal {
		t.Fatalf("setup: nodes 1 and 2 persisted commit indexes %d and %d, node 3 has %d, and the removal is at %d", a, b,
			c.cores[3].Status().Commit, removal)
	}

	c.cut[1] = true
	c.hold = func(m *pb.Message) bool { // drop node 2's pre-vote requests and node 3's first entry
		if m.GetType() == pb.MsgPreVoteResp {
			m.Commit, m.LogTerm = nil, nil // as from earlier releases
		}
		return m.GetFrom() == 2 && m.GetType() == pb.MsgPreVote || m.GetFrom() == 3 && m.GetType() == pb.MsgApp
	}
	for range 100 {
		if c.cores[3].Status().Role == raft.StateLeader {
			break
		}
		c.cores[2].Tick()
		c.cores[3].Tick()
		c.cores[4].TickRemoved()
		c.settle()
	}
	if s := c.cores[3].Status(); s.Role != raft.StateLeader {
		t.Fatalf("node 3 has status %v, want it to lead", s)
	}
	c.restart(3)
	c.cut[4], c.hold = true, nil
	c.electOneOf(2, 3)
}
