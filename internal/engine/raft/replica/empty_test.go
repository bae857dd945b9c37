package replica_test

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// startEmpty starts a node with an empty log, as the driver does: only an initial member may vote immediately after startup.
func (c *cluster) startEmpty(id uint64) *replica.Replica {
	c.configure = func(config *replica.Config) { config.Bootstrapped = false }
	c.begin(id)
	c.configure = nil
	return c.cores[id]
}

// request returns a message from node 2 to node 3 that claims an up-to-date log.
func request(kind pb.MessageType) *pb.Message {
	return &pb.Message{Type: &kind, From: new(uint64(2)), To: new(uint64(3)), Term: new(uint64(9)), Index: new(uint64(99)),
		LogTerm: new(uint64(9))}
}

// firstSnapshot returns the snapshot message from node 2 to the empty node 3.
func firstSnapshot() *pb.Message {
	return &pb.Message{Type: pb.MsgSnap.Enum(), From: new(uint64(2)), To: new(uint64(3)), Term: new(uint64(9)),
		Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(uint64(50)), Term: new(uint64(9)),
			ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}}
}

func TestEmptyReplicaNeitherVotesNorCampaigns(t *testing.T) {
	c := newCluster(t)
	c.begin(3)
	core := c.cores[3]
	for _, kind := range []pb.MessageType{pb.MsgPreVote, pb.MsgVote, pb.MsgTimeoutNow} {
		if err := core.Step(2, request(kind)); !errors.Is(err, replica.ErrRejected) {
			t.Errorf("Step(%v) = %v, want ErrRejected", kind, err)
		}
	}
	for range 100 {
		core.Tick()
	}
	if err := core.Campaign(); err == nil {
		t.Error("Campaign succeeded on an empty replica, want an error")
	}
	for core.HasReady() {
		if rd := core.Ready(0, 0); len(rd.Messages) != 0 || rd.Append != nil {
			t.Errorf("an empty replica sends %v and appends %+v", rd.Messages, rd.Append)
		}
	}
}

// Leaderless members may request an empty replica's vote for days. It rejects the requests without producing a Ready. It must
// still accept messages from the leader that is eventually elected.
func TestEmptyReplicaAcceptsLeaderAfterManyVoteRequests(t *testing.T) {
	c := newCluster(t)
	core := c.startEmpty(3)
	c.settle()
	for range 100_000 {
		if err := core.Step(2, request(pb.MsgPreVote)); err != nil && !errors.Is(err, replica.ErrRejected) {
			t.Fatal(err)
		}
		if core.HasReady() {
			t.Fatal("HasReady() = true, want false")
		}
	}
	must(t, core.Step(2, firstSnapshot()))
	if rd := core.Ready(0, 0); rd.Append == nil || rd.Append.Snapshot == nil || core.Status().Leader != 2 {
		t.Errorf("the replica did not accept the leader's snapshot: %+v", core.Status())
	}
}

// A new voter cannot take part in elections before its first snapshot.
func TestEmptyMemberDoesNotCountTowardChangeQuorum(t *testing.T) {
	c := newCluster(t)
	c.cores, c.stores = map[uint64]*replica.Replica{}, map[uint64]*raft.MemoryStorage{}
	c.begin(1, 1)
	c.startEmpty(2)
	c.hold = func(m *pb.Message) bool { return m.GetType() == pb.MsgSnap }
	c.elect(1)
	_, err := c.change(1, "l2", 0)
	must(t, err)
	if _, err := c.change(1, "v2", 0); !errors.Is(err, replica.ErrNoQuorum) || !errors.Is(err, replica.ErrNewVoters) {
		t.Errorf("promoting an empty member: got %v, want ErrNoQuorum and ErrNewVoters", err)
	}
}

// A replica stays empty while its first snapshot is being persisted, even if an earlier append is already durable.
func TestReplicaIsEmptyUntilTheSnapshotIsDurable(t *testing.T) {
	c := newCluster(t)
	core := c.startEmpty(3)
	var appends []*replica.Append
	for _, m := range []*pb.Message{request(pb.MsgHeartbeat), firstSnapshot()} {
		must(t, core.Step(2, m))
		appends = append(appends, core.Ready(0, 0).Append)
	}
	for _, a := range appends {
		if !core.Status().Empty {
			t.Error("the replica may vote before the snapshot is durable")
		}
		c.persist(3, a)
		for _, m := range a.Responses {
			if m.GetTo() == 3 {
				core.Ack(m)
			}
		}
	}
	if core.Status().Empty {
		t.Error("the replica is still empty when the snapshot is durable")
	}
}
