package replica_test

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Node 1 leads, loses the leadership and has it again, and node 3 hears only now, late, of the first
// time. It lacks nothing that the log of node 1 does not have, so it needs no snapshot.
func TestAnswerToAnEarlierTermAsksForNoSnapshot(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	for _, data := range []string{"a", "b"} {
		c.cores[1].Propose(proposals(&command{data: data}))
		c.settle()
	}
	var late *pb.Message
	c.hold = func(m *pb.Message) bool {
		if late == nil && m.GetType() == pb.MsgHeartbeat && m.GetTo() == 3 {
			late = m
		}
		return m == late
	}
	c.cores[1].Tick()
	c.settle()
	must(t, c.cores[1].Transfer(2))
	c.settle()

	snapshots := 0
	c.hold = func(m *pb.Message) bool {
		if m.GetType() == pb.MsgSnap {
			snapshots++
		}
		return m.GetFrom() == 1 && m.GetTo() == 3 && m.GetType() != pb.MsgVote // these are on their way
	}
	must(t, c.cores[2].Transfer(1))
	c.settle()
	leads := c.cores[1].Status()
	if leads.Leader != 1 || c.cores[3].Status().Term != leads.Term || late.GetTerm() == leads.Term {
		t.Fatalf("node 1 is at %+v, node 3 at %+v", leads, c.cores[3].Status())
	}
	must(t, c.cores[3].Step(1, late))
	c.settle()
	if snapshots != 0 {
		t.Errorf("%d snapshots sent to a node whose log only lacks the newest entry", snapshots)
	}
}
