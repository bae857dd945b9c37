package replica_test

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// After a crash, a replica uses the last membership change below its persisted commit index. If one of two members was removed
// and that index were lost, the other member would need its vote again.
func TestCommitIndexOfAChangeIsDurable(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	for _, what := range []string{"r3", "r2", "u1"} {
		_, err := c.change(1, what, 0)
		must(t, err)
		if last := c.cores[1].Status().Version; c.durable[1] < last {
			t.Fatalf("%s: durable commit index = %d, want at least %d", what, c.durable[1], last)
		}
	}
	if c.durable[2] == 0 {
		t.Error("no commit index is durable on a follower")
	}
}

// A replica that was notified of its removal does not campaign. Once the leader's lease has expired, it still votes for a member
// that has not applied the removal.
func TestRemovedReplicaVotes(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	request := &pb.Message{Type: pb.MsgPreVote.Enum(), From: new(uint64(2)), To: new(uint64(3)),
		Term: new(uint64(9)), LogTerm: new(uint64(8)), Index: new(uint64(99))}
	grants := func() bool {
		must(t, c.cores[3].Step(2, request))
		var all []*pb.Message
		for c.cores[3].HasReady() {
			rd := c.cores[3].Ready(0, 0)
			all = append(all, rd.Messages...)
			if rd.Append != nil {
				c.persist(3, rd.Append)
				all = append(all, rd.Append.Responses...)
			}
		}
		for _, m := range all {
			if m.GetType() == pb.MsgPreVoteResp && m.GetTo() == 2 {
				return !m.GetReject()
			}
		}
		return false
	}
	for tick := range 9 {
		if grants() {
			t.Fatalf("vote granted only %d ticks after the leader's last message", tick)
		}
		c.cores[3].TickRemoved()
	}
	c.cores[3].TickRemoved()
	c.cores[3].TickRemoved()
	if !grants() {
		t.Error("no vote after an election timeout")
	}
	if s := c.cores[3].Status(); s.Leader != 0 {
		t.Errorf("status %+v, want no leader", s)
	}
}

// Once a removal is acknowledged, an operator may shut the member down permanently. The change must therefore not be applied or
// completed before its commit index is durable.
func TestRemovalIsDurableBeforeItIsApplied(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	_, err := c.change(1, "r3", 0)
	must(t, err)
	c.tick()
	removal := c.cores[1].Status().LastIndex + 1
	var slow []*replica.Append
	c.forgets = func(id uint64, a *replica.Append) bool {
		if id != 1 || len(slow) == 0 && a.State.GetCommit() < removal {
			return false
		}
		slow = append(slow, a)
		return true
	}
	request := &change{what: "r2"}
	c.cores[1].ChangeMembers(request)
	for range 32 {
		c.tick()
	}
	if len(slow) == 0 {
		t.Fatal("the removal's commit index was not written to the log")
	}
	if _, completions, _ := c.end(1, request); completions != 0 {
		t.Error("the removal is applied before its commit index is durable")
	}
	c.forgets = nil
	for _, a := range slow {
		c.carry(1, replica.Ready{Append: a})
	}
	c.settle()
	members, completions, err := c.end(1, request)
	if err != nil || completions != 1 || len(members.GetVoters()) != 1 || c.durable[1] < removal {
		t.Errorf("the removal completed %d times with %v and %v, commit index %d on the disk, want %d", completions, members,
			err, c.durable[1], removal)
	}
}

// Node 4 was notified of its removal, but has not seen it commit. Neither have the remaining members, whose logs are shorter.
// Only the leader saw the commit, and it is down. The remaining members must still elect a leader.
func TestElectionWhenRemovedReplicaHasLongestLog(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.begin(4)
	_, err := c.change(1, "v4", 0)
	must(t, err)
	c.tick()
	removal := c.cores[1].Status().LastIndex + 1
	c.changeBeforeCommand("r4", removal, func(m *pb.Message) bool {
		return m.GetTo() != 1 && m.GetCommit() >= removal || m.GetTo() < 4 && m.GetIndex() >= removal
	})
	for id := uint64(1); id <= 4; id++ {
		s := c.cores[id].Status()
		if s.Commit >= removal != (id == 1) || s.LastIndex > removal != (id == 1 || id == 4) {
			t.Fatalf("setup: node %d has unexpected status %+v for a change at index %d", id, s, removal)
		}
	}
	c.hold, c.cut[1] = nil, true
	for range 300 {
		c.cores[2].Tick()
		c.cores[3].Tick()
		c.cores[4].TickRemoved()
		c.settle()
		if c.leads(2) || c.leads(3) {
			return
		}
	}
	t.Errorf("none of the remaining members is elected: node 2 has %+v, node 3 %+v, node 4 %+v", c.cores[2].Status(),
		c.cores[3].Status(), c.cores[4].Status())
}
