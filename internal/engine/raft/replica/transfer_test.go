package replica_test

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

func TestTransferEnds(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	must(t, c.cores[1].Transfer(3))
	if err := c.cores[1].Transfer(2); !errors.Is(err, replica.ErrTransferPending) {
		t.Errorf("a second transfer: %v", err)
	}
	c.settle()
	if len(c.transferred) != 1 || c.transferred[0] != (replica.TransferResult{To: 3}) {
		t.Errorf("transfers: %v", c.transferred)
	}
	if got := c.cores[1].Status().Leader; got != 3 {
		t.Errorf("leader %d", got)
	}
	if err := c.cores[1].Transfer(2); !errors.Is(err, replica.ErrNotLeader) {
		t.Errorf("a follower's transfer: %v", err)
	}
	for _, to := range []uint64{3, 9} {
		if err := c.cores[3].Transfer(to); !errors.Is(err, replica.ErrTransferTarget) {
			t.Errorf("transfer to %d: %v", to, err)
		}
	}
}

// Commands rest while a transfer is under way, and go on when the target does not answer.
func TestTransferThatFails(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.cut[3] = true
	must(t, c.cores[1].Transfer(3))
	p := &command{data: "a"}
	c.cores[1].Propose(proposals(p))
	c.settle()
	if c.done[p] != 0 || len(c.transferred) != 0 {
		t.Fatalf("before the end: done %d, transfers %v", c.done[p], c.transferred)
	}
	for range 10 {
		c.tick()
	}
	if len(c.transferred) != 1 || !errors.Is(c.transferred[0].Err, replica.ErrTransferFailed) {
		t.Errorf("transfers: %v", c.transferred)
	}
	if c.done[p] == 0 {
		t.Error("the command still rests")
	}
}

// The end of a transfer is told before the next one begins. With two under way the caller could not know which one has
// ended.
func TestTransferWaitsForTheEndOfAnother(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.cut[3] = true
	must(t, c.cores[1].Transfer(3))
	c.settle()
	for range 10 {
		c.cores[1].Tick()
	}
	if err := c.cores[1].Transfer(2); !errors.Is(err, replica.ErrTransferPending) {
		t.Fatalf("before the end of another is handed out: %v", err)
	}
	c.settle()
	if len(c.transferred) != 1 || c.transferred[0].To != 3 || c.transferred[0].Err == nil {
		t.Fatalf("transfers: %v", c.transferred)
	}
	must(t, c.cores[1].Transfer(2))
	c.settle()
	if len(c.transferred) != 2 || c.transferred[1] != (replica.TransferResult{To: 2}) {
		t.Errorf("transfers: %v", c.transferred)
	}
}

// A new leader may not know yet which members have a vote, because its log may have a change that is not applied. So it
// does not refuse the target of a transfer as one without a vote.
func TestNewLeaderDoesNotKnowWhoHasAVote(t *testing.T) {
	c := newCluster(t)
	c.hold = func(m *pb.Message) bool { return m.GetType() == pb.MsgAppResp }
	c.elect(1)
	if err := c.cores[1].Transfer(4); !errors.Is(err, replica.ErrTransferPending) {
		t.Errorf("before an entry of its term is applied: %v", err)
	}
	c.hold = nil
	c.tick()
	c.tick()
	if err := c.cores[1].Transfer(4); !errors.Is(err, replica.ErrTransferTarget) {
		t.Errorf("behind it: %v", err)
	}
}

// A leader that is cut off hears that it was removed, while it hands its leadership over.
func TestTransferOfALeaderThatWasRemovedEnds(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.cut[1] = true
	must(t, c.cores[1].Transfer(3))
	for range 20 {
		c.cores[1].TickRemoved()
		c.settle()
	}
	if len(c.transferred) != 1 || !errors.Is(c.transferred[0].Err, replica.ErrTransferFailed) {
		t.Errorf("transfers: %v", c.transferred)
	}
	if s := c.cores[1].Status(); s.Role == raft.StateLeader {
		t.Errorf("it still leads: %+v", s)
	}
}

func TestHandOverMovesTheLeadership(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	to := c.cores[1].HandOver()
	if to != 2 && to != 3 {
		t.Fatalf("handed over to %d", to)
	}
	c.settle()
	if got := c.cores[1].Status().Leader; got != to {
		t.Errorf("leader is %d, want %d", got, to)
	}
	if c.cores[1].HandOver() != 0 {
		t.Error("a follower handed the leadership over")
	}
}
