package drive

import (
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/contract"
)

// A replica that is rebuilding a corrupt state can campaign even if it has not applied a committed membership change.
// Raft delivers at most 16 MiB of unacknowledged entries, so the membership change here does not even reach the apply stage.
func TestRebuildingReplicaCampaignsDespiteABacklog(t *testing.T) {
	c := newTestMember(t)
	c.DiskState = &fullStage{}
	c.Driver.Fail(contract.ErrCorrupt)
	c.work()
	last, lastTerm := uint64(1), uint64(1)
	commit := func(e *pb.Entry) {
		e.Index, e.Term = new(last+1), new(uint64(5))
		c.receiveMessage(2, &pb.Message{Type: pb.MsgApp.Enum(), Term: e.Term, Index: new(last), LogTerm: new(lastTerm),
			Entries: []*pb.Entry{e}, Commit: e.Index})
		last, lastTerm = e.GetIndex(), e.GetTerm()
	}
	for range 70 {
		commit(&pb.Entry{Data: make([]byte, 256<<10)})
	}
	learner := &pb.ConfChangeSingle{Type: pb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(4))}
	commit(&pb.Entry{Type: pb.EntryConfChangeV2.Enum(), Data: encode(t, &pb.ConfChangeV2{Changes: []*pb.ConfChangeSingle{learner}})})
	if c.Commit.Load() != last || IsMember(c.core.Members(), 4) {
		t.Fatalf("the change should be committed and not delivered: commit %d, members %v", c.Commit.Load(), c.core.Members())
	}

	// The leader falls silent while an older snapshot is being received.
	err := c.Rebuilder.ReceiveReplacement(last-1, func() error {
		for range 6 * c.Node.ElectionTicks {
			c.tick(1)
			c.persist()
		}
		return nil
	})
	if role := c.core.Status().Role; err != nil || role != raft.StatePreCandidate {
		t.Fatalf("the replica does not campaign: %v, %v", role, err)
	}
	files := &keptFiles{}
	c.Snapshots.Store = files
	c.work()
	if files.before != 0 {
		t.Errorf("snapshots before %d were removed, although no other member may have an intact state", files.before)
	}
	save := func() error { return nil }
	if c.Failure() != nil || c.Rebuilder.ReceiveReplacement(last-1, save) == nil {
		t.Fatal("a snapshot without the skipped entries was accepted")
	}
	if err := c.Rebuilder.ReceiveReplacement(last, save); err != nil {
		t.Fatal(err)
	}
	if c.work(); files.before != last {
		t.Errorf("snapshots before %d were removed, want those before the replacement at %d", files.before, last)
	}
}

func TestReplacementSnapshotIsAcceptedWhileLogIsStalled(t *testing.T) {
	c := newTestMember(t)
	c.DiskState = &fullStage{}
	c.Driver.Fail(contract.ErrCorrupt)
	c.work()

	// Entry 2 is committed, but the WAL does not write it. Then the leader falls silent.
	entry := &pb.Entry{Index: new(uint64(2)), Term: new(uint64(5))}
	message := &pb.Message{Type: pb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: entry.Term,
		Index: new(uint64(1)), LogTerm: new(uint64(1)), Entries: []*pb.Entry{entry}, Commit: entry.Index}
	c.Post(Event{Kind: EventMessages, From: 2, Messages: []*pb.Message{message}})
	c.work()
	c.tick(60 * c.Node.ElectionTicks)
	if c.Commit.Load() != 2 || c.RaftLog().LastIndex() != 1 || !c.LeaderIsOverdue() {
		t.Fatalf("setup: commit = %d, last index = %d, leader = %d; want 2, 1 and an overdue leader",
			c.Commit.Load(), c.RaftLog().LastIndex(), c.Leader.Load())
	}
	if err := c.Rebuilder.ReceiveReplacement(1, func() error { return nil }); err != nil {
		t.Errorf("a snapshot with everything that was applied is rejected: %v", err)
	}
}
