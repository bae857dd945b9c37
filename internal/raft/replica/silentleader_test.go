package replica_test

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

// A replica that stands for no election notices all the same that its leader is silent. Otherwise its reads and
// commands would wait for that leader for ever.
func TestSilentLeaderIsForgottenWithoutAnElection(t *testing.T) {
	for name, test := range map[string]struct {
		empty bool
		tick  func(*replica.Replica)
	}{
		"empty":      {true, (*replica.Replica).Tick},
		"disk hangs": {false, (*replica.Replica).TickHung},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			if test.empty {
				c.beginEmpty(3)
				c.hold = func(m *pb.Message) bool { // node 3 hears its leader, and does not get what it lacks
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
