package drive

import (
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A leader resends appends to a follower that does not respond. The follower queues a bounded number of the copies.
func TestAppendQueueIsBoundedWhileWALStalls(t *testing.T) {
	for name, stall := range map[string]func(*Node, bool){
		"fsync hangs":      func(n *Node, on bool) { n.watchDisk(false, map[bool]time.Duration{true: time.Second}[on]) },
		"the disk is full": (*Node).SetWaitingForSpace,
	} {
		t.Run(name, func(t *testing.T) {
			f, d := newFake(t, 1, 2, 3)
			if err := d.startCore(); err != nil {
				t.Fatal(err)
			}
			const size = 256 << 10
			// isQueued sends an append, and reports whether it was queued for the WAL.
			isQueued := func() bool {
				f.Post(Event{Kind: EventMessages, From: 2, Messages: []*pb.Message{{Type: pb.MsgApp.Enum(), From: new(uint64(2)),
					To: new(uint64(1)), Term: new(uint64(2)), Index: new(uint64(1)), LogTerm: new(uint64(1)),
					Entries: []*pb.Entry{{Index: new(uint64(2)), Term: new(uint64(2)), Data: make([]byte, size)}}}}})
				before, in := len(f.readys), f.inbox.Take()
				d.Step(&in)
				for range f.readys[before:] {
					d.loop.requestDequeued()
				}
				return len(f.readys) > before
			}
			stall(d.Node, true)
			for kept := int64(0); isQueued(); kept += size {
				if kept > d.Node.InflightBytes {
					t.Fatalf("more than %d bytes are queued for the WAL", kept)
				}
			}
			if stall(d.Node, false); !isQueued() {
				t.Error("the append was ignored after the WAL recovered")
			}
		})
	}
}
