package drive

import (
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

func TestStepDownAfterACommitStall(t *testing.T) {
	for name, test := range map[string]struct {
		alive     []uint64
		receiver  uint64
		stepsDown bool
	}{
		"both links are blocked":    {alive: []uint64{2, 3}, stepsDown: true},
		"a follower's disk is slow": {alive: []uint64{2, 3}, receiver: 2},
		"followers lack a quorum":   {alive: []uint64{2}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestMember(t)
			c.lead()
			term, timeout := c.Term.Load(), c.Node.ElectionTicks
			c.Node.IsBlocked = func(id uint64) bool { return id != test.receiver }
			for _, id := range test.alive {
				c.Node.Peers.recordHeartbeat(id, 1)
			}
			c.Group.Propose(&Call{Group: c.Group, Payload: []byte("x"), Waiter: &recordingWaiter{}})
			for range (commitStallTimeouts + 1) * timeout {
				c.receiveMessage(2, &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), Term: &term})
				c.tick(1)
			}
			if c.IsLeader() == test.stepsDown || c.Term.Load() != term {
				t.Fatalf("unexpected role or term after the stall: %+v", c.core.Status())
			}
			if !test.stepsDown {
				return
			}
			for _, want := range []raft.StateType{raft.StateFollower, raft.StatePreCandidate} {
				c.tick((retryTimeouts - 1) * timeout)
				if role := c.core.Status().Role; role != want {
					t.Errorf("the role is %v, want %v", role, want)
				}
			}
		})
	}
}
