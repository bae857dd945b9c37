package replica_test

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// round has node 1 answer so many reads with one round, and returns the nodes that it asks before anything is
// flushed. It reports whether the reads were answered by then.
func (c *cluster) round(reads int) (asked []uint64, answered bool) {
	c.t.Helper()
	c.hold = func(m *pb.Message) bool {
		if m.GetType() == pb.MsgHeartbeat && m.GetFrom() == 1 {
			asked = append(asked, m.GetTo())
		}
		return false
	}
	defer func() { c.hold = nil }()
	waiting := make([]replica.Read, reads)
	for i := range waiting {
		waiting[i] = &read{}
	}
	c.cores[1].Read(waiting)
	c.carryAll()
	_, answered = c.reads[waiting[0]]
	return asked, answered
}

func TestCrowdedRoundAsksAsFewAsDo(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	if asked, answered := c.round(1); len(asked) != 2 || !answered {
		t.Fatalf("a round for one read asks %v, answered %v; want both", asked, answered)
	}
	asked, answered := c.round(64)
	if len(asked) != 1 || !answered {
		t.Fatalf("a round for 64 reads asks %v, answered %v; want one", asked, answered)
	}
	responder := asked[0]

	c.cut[responder] = true
	if _, answered := c.round(64); answered {
		t.Fatal("a round was confirmed by nobody")
	}
	c.settle()
	if open := len(c.cores[1].PendingReads()); open != 0 {
		t.Fatalf("%d reads wait although the other member was asked", open)
	}
	if asked, answered := c.round(64); len(asked) != 1 || asked[0] == responder || !answered {
		t.Errorf("the next round asks %v, answered %v; want the member that answers", asked, answered)
	}
}

// Without a call of Flush, a round whose responder is silent asks the others with the next tick.
func TestCrowdedRoundAsksEverybodyWithATick(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.round(1)
	asked, _ := c.round(64)
	c.cut[asked[0]] = true
	c.round(64)
	c.cores[1].Tick()
	c.carryAll()
	if open := len(c.cores[1].PendingReads()); open != 0 {
		t.Errorf("%d reads wait behind a tick", open)
	}
}
