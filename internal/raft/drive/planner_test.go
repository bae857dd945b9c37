package drive

import (
	"errors"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/placement"
)

func TestMoveStallsWhenItsSnapshotKeepsRestarting(t *testing.T) {
	_, d := newFake(t, 1)
	n := d.Node
	n.Shards.DeadAfter = 3 * n.Tick
	var s trackedShard
	s.Shard, s.Move = placement.Shard{Group: 2, Version: 5, Learners: []uint64{4}}, placement.Move{From: 1, To: 4}
	for _, received := range []uint64{10, 20, 30, 40, 10, 20, 30} {
		if s.Stalled {
			t.Fatalf("stalled at tick %d", n.Peers.Ticks())
		}
		n.Peers.now.Add(1)
		n.observeMove(&s, &placement.Report{Replicas: []placement.Replica{{Shard: s.Shard, SnapshotBytes: received}}})
	}
	if !s.Stalled {
		t.Fatal("the move did not stall")
	}
	n.observeShard(&s, placement.Shard{Group: 2, Version: 6}, nil)
	if s.Stalled || !slices.Equal(s.Failed, []uint64{4}) {
		t.Errorf("after the learner's removal: %+v", s)
	}
}

func TestLeaderRejectsStaleSteps(t *testing.T) {
	c := newTestMember(t)
	c.lead()
	n, version := c.Node, c.core.Status().Version
	n.Shards = placement.Config{Count: 1, Replicas: 3}
	for step, valid := range map[placement.Step]bool{
		{Version: version, Add: 4}:            true,
		{Version: version + 1, Add: 4}:        false,
		{Version: version, Add: 5}:            false, // not in group 1
		{Version: version, Add: 4, Remove: 2}: false, // not a learner
	} {
		if err := c.checkStep(c.core, step, &apply.Membership{ConfState: voters(1, 2, 3, 4)}); (err == nil) != valid {
			t.Errorf("%+v: got %v", step, err)
		}
	}
	for _, payload := range [][]byte{{1, 4}, {0, 4, 0}} { // truncated, and without a version
		if err := n.HandleShardStep(2, 2, payload); !errors.Is(err, ErrFrame) {
			t.Errorf("frame %v: got %v", payload, err)
		}
	}
}

func TestNodeThatFillsUpDuringMoveIsAvoided(t *testing.T) {
	c := newTestMember(t)
	n := c.Node
	n.Shards = placement.Config{Count: 1, DeadAfter: 3 * n.Tick}
	n.planner.shards, n.planner.filledAt = make([]trackedShard, 1), map[uint64]int64{}
	s := &n.planner.shards[0]
	s.Move = placement.Move{From: 4, To: 1}
	for tick := range 4 {
		report := &placement.Report{DiskFull: tick == 0} // only node 1 is receiving a replica
		n.gossip.shardMap.Store(&placement.Map{Nodes: map[uint64]*placement.Report{1: report, 2: report},
			Shards: map[uint64]placement.Shard{2: {Group: 2}}})
		members := n.observeCluster(c.Group).Members
		if members[0].DiskFull != (tick < 3) || members[1].DiskFull != report.DiskFull || !slices.Equal(s.Failed, []uint64{1}) {
			t.Errorf("tick %d: members %+v, failed targets %v", tick, members, s.Failed)
		}
		n.Peers.now.Add(1)
	}
}
