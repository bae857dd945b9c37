package drive

import (
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A leader repeats the append for a follower that does not answer. The follower keeps a bounded number of the copies.
func TestAppendsDoNotPileUpBeforeAStalledLog(t *testing.T) {
	for name, stall := range map[string]func(*Node, bool){
		"a sync hangs":     func(n *Node, on bool) { n.watchDisk(false, map[bool]time.Duration{true: time.Second}[on]) },
		"the disk is full": (*Node).SetWaitingForSpace,
	} {
		t.Run(name, func(t *testing.T) {
			f, d := newFake(t, 1, 2, 3)
			if err := d.startCore(); err != nil {
				t.Fatal(err)
			}
			const size = 256 << 10
			// answered sends an append, and reports whether a response waits for the log.
			answered := func() bool {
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
			for kept := int64(0); answered(); kept += size {
				if kept > d.Node.InflightBytes {
					t.Fatalf("more than %d bytes wait for the log", kept)
				}
			}
			if stall(d.Node, false); !answered() {
				t.Error("the append is still ignored when the log works again")
			}
		})
	}
}
