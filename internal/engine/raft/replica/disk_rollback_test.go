package replica_test

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// Node 3 leads, is partitioned, and appends entries that never commit. The next leader overwrites them. Node 3's disk is then
// rolled back to an earlier copy. The leader relies on node 3's acknowledgements, and sends a commit index that covers the stale
// entries. Node 3 must not apply them, and must report that its log was lost.
func TestDiskRollbackDoesNotCommitOverwrittenEntries(t *testing.T) {
	c := newCluster(t)
	c.elect(3)
	c.cut[3] = true
	for range 5 {
		c.cores[3].Propose(proposals(&command{data: "never committed"}))
		c.settle()
		c.cores[3].Tick()
	}
	copied := c.copyOf(3)
	c.electOneOf(1, 2)
	c.cut[3] = false
	for range 3 {
		c.tick()
	}
	leader := c.cores[3].Status().Leader
	c.cores[leader].Propose(proposals(&command{data: "committed"}))
	c.settle()
	c.tick()
	if got := c.applied[3]; !slices.Equal(got, []string{"committed"}) {
		t.Fatalf("setup: node 3 applied %q, want only the committed command", got)
	}
	c.stores[3] = copied
	c.restart(3)
	for range 3 {
		c.tick()
	}
	if got, status := c.applied[3], c.cores[3].Status(); len(got) > 0 || status.Leader != leader {
		t.Fatalf("node 3 follows node %d, want %d, and has applied %q from its old log", status.Leader, leader, got)
	}
	c.cores[leader].Unreachable(3) // as when a connection has broken: the leader sends an append with the next heartbeat
	c.tick()
	if fault := c.cores[3].Status().Fault; !errors.Is(fault, replica.ErrLogLost) {
		t.Errorf("node 3: Fault = %v, want ErrLogLost", fault)
	}
}

// copyOf returns a copy of the log of a node that has no snapshot.
func (c *cluster) copyOf(id uint64) *raft.MemoryStorage {
	state, members, err := c.stores[id].InitialState()
	must(c.t, err)
	last, err := c.stores[id].LastIndex()
	must(c.t, err)
	entries, err := c.stores[id].Entries(2, last+1, 1<<30)
	must(c.t, err)
	s := raft.NewMemoryStorage()
	must(c.t, s.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(uint64(1)), Term: new(uint64(1)),
		ConfState: members}}))
	must(c.t, s.Append(entries))
	must(c.t, s.SetHardState(state))
	return s
}
