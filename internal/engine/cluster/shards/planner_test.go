package shards

import (
	"errors"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

func TestMoveStallsWhenItsSnapshotKeepsRestarting(t *testing.T) {
	f, d := newFake(t, 1)
	n, p := d.Node, planner{node: d.Node}
	n.Shards.DeadAfter = 3 * n.Tick
	var s trackedShard
	s.Shard, s.Move = placement.Shard{Group: 2, Version: 5, Learners: []uint64{4}}, placement.Move{From: 1, To: 4}
	for _, received := range []uint64{10, 20, 30, 40, 10, 20, 30} {
		if s.Stalled {
			t.Fatalf("Stalled = true at tick %d, want false", n.Peers.Ticks())
		}
		f.tick(1)
		p.observeMove(&s, &placement.Report{Replicas: []placement.Replica{{Shard: s.Shard, SnapshotBytes: received}}})
	}
	if !s.Stalled {
		t.Fatal("Stalled = false after the snapshot transfer restarted, want true")
	}
	p.observeShard(&s, placement.Shard{Group: 2, Version: 6}, nil)
	if s.Stalled || !slices.Equal(s.Failed, []uint64{4}) {
		t.Errorf("shard after the learner's removal = %+v, want no stall and Failed = [4]", s)
	}
}

func TestLeaderRejectsStaleSteps(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	f.startAsShard(d)
	n, version := d.Node, f.core.Status().Version
	n.Shards = placement.Config{Count: 1, Replicas: 3}
	s := stepper{node: n}
	for step, valid := range map[placement.Step]bool{
		{Version: version, Add: 4}:            true,
		{Version: version + 1, Add: 4}:        false,
		{Version: version, Add: 5}:            false, // not in group 1
		{Version: version, Add: 4, Remove: 2}: false, // not a learner
	} {
		if err := s.checkStep(f.core, step, &apply.Membership{ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3, 4}}}); (err == nil) != valid {
			t.Errorf("checkStep(%+v): unexpected result %v", step, err)
		}
	}
	for _, payload := range [][]byte{{1, 4}, {0, 4, 0}} { // truncated, and without a version
		if err := s.HandleShardStep(2, 2, payload); !errors.Is(err, drive.ErrFrame) {
			t.Errorf("HandleShardStep(%v) = %v, want ErrFrame", payload, err)
		}
	}
}

func TestNodeThatFillsUpDuringMoveIsAvoided(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	f.startAsShard(d)
	n, p := d.Node, planner{node: d.Node}
	n.Shards = placement.Config{Count: 1, DeadAfter: 3 * n.Tick}
	p.shards, p.filledAt = make([]trackedShard, 1), map[uint64]int64{}
	s := &p.shards[0]
	s.Move = placement.Move{From: 4, To: 1}
	for tick := range 4 {
		report := &placement.Report{DiskFull: tick == 0} // only node 1 is receiving a replica
		n.SetShardMap(&placement.Map{Nodes: map[uint64]*placement.Report{1: report, 2: report},
			Shards: map[uint64]placement.Shard{2: {Group: 2}}})
		members := p.observeCluster(d.Group).Members
		if members[0].DiskFull != (tick < 3) || members[1].DiskFull != report.DiskFull || !slices.Equal(s.Failed, []uint64{1}) {
			t.Errorf("tick %d: members %+v, failed targets %v", tick, members, s.Failed)
		}
		f.tick(1)
	}
}
