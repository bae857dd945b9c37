package replica_test

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// A node that is told of its removal ends the commands that it holds, with every tick. It applies what is committed all
// the same: it may be added again, and go on from there.
func TestCommittedEntriesOutliveTheCommandsThatAreGivenUp(t *testing.T) {
	c := newCluster(t)
	core := c.cores[3]
	var written []*replica.Append
	var applied []*pb.Entry
	carry := func() {
		for core.HasReady() {
			rd := core.Ready(0, 0)
			if rd.Append != nil {
				written = append(written, rd.Append)
			}
			if rd.Apply != nil {
				applied = append(applied, rd.Apply.Entries...)
			}
		}
	}
	sync := func() {
		for _, a := range written {
			c.persist(3, a)
			for _, m := range a.Responses {
				if m.GetTo() == 3 {
					core.Ack(m)
				}
			}
		}
		written = nil
		carry()
	}
	change, err := proto.Marshal(&pb.ConfChangeV2{Changes: []*pb.ConfChangeSingle{
		{Type: pb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(3))}}})
	must(t, err)
	must(t, core.Step(1, &pb.Message{Type: pb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(3)), Term: new(uint64(2)),
		Index: new(uint64(1)), LogTerm: new(uint64(1)), Entries: []*pb.Entry{
			{Index: new(uint64(2)), Term: new(uint64(2)), Type: pb.EntryConfChangeV2.Enum(), Data: change}}}))
	carry()
	sync()
	must(t, core.Step(1, &pb.Message{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(1)), To: new(uint64(3)),
		Term: new(uint64(2)), Commit: new(uint64(2))}))
	carry() // the commit index is on its way to the disk
	core.Pending()
	sync()
	if len(applied) != 1 || applied[0].GetIndex() != 2 {
		t.Errorf("handed out to be applied: %v, want entry 2", applied)
	}
}
