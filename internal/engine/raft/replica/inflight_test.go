package replica_test

import (
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// Node 3 has entries that were never committed. A snapshot that replaces them is on its way to its disk when an older
// append of the same leader comes in, which begins before the snapshot. Node 3 must not acknowledge what that names: a
// power cut brings its old entries back, and the leader would tell it that they are committed.
func TestNothingIsAcknowledgedWhileASnapshotIsInFlight(t *testing.T) {
	c := newCluster(t)
	c.elect(3)
	c.cut[3] = true
	for i := range 6 {
		c.cores[3].Propose(proposals(&command{data: fmt.Sprint("never committed ", i)}))
		c.cores[3].Tick() // it waits no longer for the one before
		c.settle()
	}
	first := c.electOneOf(1, 2)
	for i := range 10 {
		c.cores[first].Propose(proposals(&command{data: fmt.Sprint("committed ", i)}))
		c.settle()
	}
	leader := 3 - first
	must(t, c.cores[first].Transfer(leader))
	c.settle()

	var late []*pb.Message
	c.hold = func(m *pb.Message) bool {
		if m.GetTo() != 3 || m.GetType() != pb.MsgApp || m.GetIndex() > 2 {
			return false
		}
		late = append(late, m)
		return true
	}
	c.cut[3] = false
	c.cores[leader].Tick()
	c.settle()
	if len(late) == 0 {
		t.Fatal("the leader has sent nothing from entry 3 on")
	}
	_, err := c.stores[leader].CreateSnapshot(10, c.cores[leader].Members(), nil)
	must(t, err)
	must(t, c.stores[leader].Compact(10))
	inFlight := false
	c.forgets = func(id uint64, a *replica.Append) bool {
		inFlight = inFlight || id == 3 && a.Snapshot != nil
		return id == 3 && inFlight
	}
	c.cores[leader].Tick()
	c.settle()
	if !inFlight {
		t.Fatal("node 3 was sent no snapshot")
	}
	c.hold = nil
	c.network = append(c.network, late[0])
	c.settle()

	c.forgets = nil
	c.restart(3) // what was in flight is lost
	c.cores[leader].Tick()
	c.settle()
	if slices.Contains(c.applied[3], "never committed 0") {
		t.Errorf("node 3 has applied %q", c.applied[3])
	}
}

// A leader sends entries before they are durable in its own log. After a power cut an answer to one that is lost may
// still come in. The node does not lead that term any more, and must not be said to lack what was committed.
func TestLateAnswerToALeaderThatHasRestarted(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	status := c.cores[1].Status()
	c.restart(1)
	if err := c.cores[1].Step(2, &pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(2)), To: new(uint64(1)),
		Term: &status.Term, Index: new(status.LastIndex + 1)}); err != nil {
		t.Error(err)
	}
}
