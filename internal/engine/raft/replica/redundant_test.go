package replica_test

import (
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// recipients runs step, settles the cluster, and returns the recipient of each message of the given type.
func (c *cluster) recipients(kind pb.MessageType, step func()) (to []uint64) {
	defer func() { c.hold = nil }()
	c.hold = func(m *pb.Message) bool {
		if m.GetType() == kind {
			to = append(to, m.GetTo())
		}
		return false
	}
	step()
	c.settle()
	return to
}

func TestBusyLeaderOmitsHeartbeatsOnlyWhileEntriesAreAcknowledged(t *testing.T) {
	c, _, _ := newBusyCluster(t)
	expect := func(when string, want ...uint64) {
		t.Helper()
		if to := c.recipients(pb.MsgHeartbeat, c.cores[1].Tick); !slices.Equal(to, want) {
			t.Fatalf("%s: heartbeats went to %v, want %v", when, to, want)
		}
	}
	for range 50 { // five election timeouts: the entries alone must prevent elections and satisfy CheckQuorum
		c.write(1)
		c.cores[2].Tick()
		c.cores[3].Tick()
		expect("after a write")
	}
	expect("without a write", 2, 3)
	c.cut[3] = true
	c.write(1)
	expect("after a write that node 3 missed", 3)
}

func TestRemovedBusyLeaderResumesHeartbeats(t *testing.T) {
	c, _, _ := newBusyCluster(t)
	c.settle()
	c.cores[1].TickRemoved()
	c.settle()
	if to := c.recipients(pb.MsgHeartbeat, c.cores[1].TickRemoved); len(to) != 2 {
		t.Errorf("heartbeats went to %v, want both followers", to)
	}
}

func TestBusyFollowerDoesNotAcknowledgeACommitIndex(t *testing.T) {
	c, _, _ := newBusyCluster(t)
	c.settle()
	if acks := c.recipients(pb.MsgAppResp, func() { c.propose("a") }); len(acks) != 2 {
		t.Errorf("one entry caused %d acknowledgements, want one from each follower", len(acks))
	}
}

func TestBusyFollowerRepeatsALostAcknowledgement(t *testing.T) {
	c, _, _ := newBusyCluster(t)
	c.settle()
	c.hold = func(m *pb.Message) bool { return m.GetType() == pb.MsgAppResp }
	p := &command{data: "a"}
	c.cores[1].Propose(proposals(p))
	c.settle()
	c.hold = nil
	for range 2 {
		c.cores[1].Tick()
		c.settle()
	}
	if c.done[p] == 0 {
		t.Error("the command has not committed two ticks after its acknowledgements were lost")
	}
}
