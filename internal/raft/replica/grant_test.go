package replica_test

import (
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Node 4 of four is removed. Nodes 1 and 2 have that on their disks, so an operator may delete it. Node 3 does not know
// it, is elected with the vote of node 4, and loses power with its first entry in its log alone. Of the three remaining
// nodes, node 1 fails for ever. Node 3 has the longest log, and node 2 grants it every vote: it must learn that two
// votes are enough.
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
		t.Fatalf("nodes 1 and 2 have %d and %d committed on their disks, node 3 knows %d, the removal is %d", a, b,
			c.cores[3].Status().Commit, removal)
	}

	c.cut[1] = true
	c.hold = func(m *pb.Message) bool { // node 2 is not heard for now, and the first entry of node 3 does not leave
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
		t.Fatalf("node 3 is %v", s)
	}
	c.restart(3)
	c.cut[4], c.hold = true, nil
	c.electOneOf(2, 3)
}
