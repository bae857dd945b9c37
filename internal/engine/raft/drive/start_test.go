package drive

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// The event loop may run the core before startCore returns. A node that reports a leader must already accept commands.
func TestGroupAcceptsCommandsOnceItsCoreRuns(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	f.onPost = func() {
		f.onPost = nil
		f.Post(Event{Kind: EventMessages, From: 2, Messages: []*pb.Message{{Type: pb.MsgHeartbeat.Enum(),
			From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2)), Commit: new(uint64(1))}}})
		in := f.inbox.Take()
		d.Step(&in)
		if err := d.Check(&Call{}, true); d.Leader.Load() != 2 || err != nil {
			t.Errorf("leader = %d, Check = %v; want 2, nil", d.Leader.Load(), err)
		}
	}
	if err := d.startCore(); err != nil || f.onPost != nil {
		t.Fatalf("the event loop was not given a core: %v", err)
	}
}
